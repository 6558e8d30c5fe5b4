package volumecopy

import (
	"context"
	"io"
)

// SendHooks mark the part of a round in which the source directory is read, so that its writers can
// be kept out for just that long.
type SendHooks struct {
	// BeforeRead is called when the target is ready. An error ends the round.
	BeforeRead func() error
	// AfterRead is called once everything has been read without an error. The target has yet to sync.
	AfterRead func()
}

// SendWithHooks is like Send.
func (c Copier) SendWithHooks(ctx context.Context, conn io.ReadWriteCloser, dir string, hooks SendHooks) (Stats, error) {
	defer conn.Close()
	root, err := openRoot(dir)
	if err != nil {
		return Stats{}, refuseRound(ctx, conn, err)
	}
	defer root.Close()
	return send(ctx, conn, root, settleTime, hooks)
}
