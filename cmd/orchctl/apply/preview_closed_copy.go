package apply

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
	"orch/fsm/appspec"
)

// closedCopy is a rehearsal or an opened backup. It expires unless the command keeps renewing it.
type closedCopy struct {
	projectTarget
	info  api.PreviewInfo
	renew func(c *api.Client, ctx context.Context, parent, name string, ttl appspec.Duration) (api.PreviewInfo, error)
	// renewalCtx ends with the renewals. Its cause may say why the copy cannot go on.
	renewalCtx context.Context
	stop       context.CancelCauseFunc
	renewals   sync.WaitGroup
}

func newCopyName(kind string) string { return kind + "-" + strings.ToLower(rand.Text()[:4]) }

func (t *closedCopy) startRenewals() {
	t.renewalCtx, t.stop = context.WithCancelCause(t.ctx)
	t.renewals.Go(t.keepRenewed)
}

func (t *closedCopy) endRenewals() {
	t.stop(nil)
	t.renewals.Wait()
}

// keepRenewed ignores errors: several renewals may fail before the copy expires, and the wait then says so.
func (t *closedCopy) keepRenewed() {
	for await.Sleep(t.renewalCtx, rehearsalRenewInterval) == nil {
		// A renewal that is canceled could still arrive after the removal, and create the copy again.
		info, _ := t.setTTL(rehearsalTTL)
		if info.State == api.StateUnplaced {
			t.stop(errors.New(info.Cause))
		}
	}
}

func (t *closedCopy) setTTL(ttl time.Duration) (api.PreviewInfo, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.renewalCtx), t.Timeout)
	defer cancel()
	return t.renew(t.client, ctx, t.info.Parent, t.info.Name, appspec.Duration(ttl))
}

// remove waits for at most limit, and not after Ctrl-C. The removal continues in the cluster.
func (t *closedCopy) remove(limit time.Duration) {
	ctx := t.ctx
	if ctx.Err() != nil {
		ctx, limit = context.WithoutCancel(ctx), 0
	}
	err := RemovePreview(ctx, t.Session, t.client, t.info.Parent, t.info.Name, limit)
	if err != nil && !errors.Is(err, fsm.ErrNoSuchProject) {
		fmt.Fprintf(t.Stderr, "warning: the cluster will remove project %s by itself: %v\n", t.info.Project, err)
	}
}
