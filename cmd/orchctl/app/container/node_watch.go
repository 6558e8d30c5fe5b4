package container

import (
	"context"
	"errors"
	"time"

	"orch/agent/api"
)

const (
	nodeCheckInterval = 2 * time.Second
	nodeCheckTimeout  = 10 * time.Second
)

// watchNode returns why a node no longer responds or admits the user. A command that runs until it is
// interrupted needs it, because a frozen node keeps its connections open.
func watchNode(ctx context.Context, c *api.Client) error {
	for tick := time.Tick(nodeCheckInterval); ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick:
		}
		request, cancel := context.WithTimeout(ctx, nodeCheckTimeout)
		_, err := c.Report(request)
		cancel()
		if err != nil {
			return err
		}
	}
}

func hasLostAccess(err error) bool {
	return errors.Is(err, api.ErrRemoved) || errors.Is(err, api.ErrForbidden)
}
