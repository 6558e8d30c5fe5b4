package exec

import (
	"context"
	"errors"
	"net"

	"orch/agent/api"
)

// maxDialAttempts gives a busy node about five seconds to accept a connection.
const maxDialAttempts = 10

// forward runs a command through another node. Each command uses up a connection, and the timeout for a new one
// is so short that one lost packet exceeds it. Nothing was sent by then, so the command cannot run twice.
func forward(ctx context.Context, node *api.Client, req api.ExecRequest, streams api.ExecStreams) (int, error) {
	for attempt := 1; ; attempt++ {
		code, err := node.Exec(ctx, req, streams)
		if !isDialTimeout(err) || attempt == maxDialAttempts {
			return code, err
		}
	}
}

func isDialTimeout(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial" && op.Timeout()
}
