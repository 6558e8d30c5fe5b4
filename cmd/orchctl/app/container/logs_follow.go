package container

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
)

// followSearch follows a search until ctx is done or what it follows has been removed. If its node fails, it
// resumes through any node, and gives up after --timeout without one.
func (a invocation) followSearch(
	ctx context.Context, c *api.Client, search api.LogSearch, show func(api.LogEntry) error, flush func() error,
) error {
	defer func() { c.Close() }()
	var progress cli.LogProgress
	var failedAt time.Time
	started := false // until then, an error is about the search itself
	for {
		var showErr error
		q, each := progress.Resume(search, show)
		err := searchWhileNodeResponds(ctx, c, q, func(e api.LogEntry) error {
			started = true
			failedAt = time.Time{}
			showErr = each(e)
			return showErr
		})
		if flushErr := flush(); flushErr != nil {
			return flushErr
		}

		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			fmt.Fprintln(a.Stderr, "the log ends, because what it followed has been removed")
			return nil
		case !started || showErr != nil || hasLostAccess(err):
			return err
		case !failedAt.IsZero() && time.Since(failedAt) > a.Timeout: // until then a node that has just started may refuse anything
			return fmt.Errorf("cannot resume the log: %s", err)
		case failedAt.IsZero():
			failedAt = time.Now()
			fmt.Fprintf(a.Stderr, "warning: lost the connection to %s; the log continues where it stopped once a node responds\n", c.Addr())
		}

		if await.Sleep(ctx, time.Second) == nil {
			c = a.Reconnect(ctx, c)
		}
	}
}

func searchWhileNodeResponds(ctx context.Context, c *api.Client, q api.LogSearch, each func(api.LogEntry) error) error {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watching.Go(func() { cancel(watchNode(ctx, c)) })
	if err := c.SearchLogs(ctx, q, each); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}
