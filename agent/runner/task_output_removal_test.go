package runner_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
)

// slowRemover refuses logs while it removes a container, as Docker does.
type slowRemover struct {
	*fakeEngine
	removing atomic.Bool
}

func (r *slowRemover) Stop(ctx context.Context, id string, grace time.Duration) error {
	r.removing.Store(true)
	return r.fakeEngine.Stop(ctx, id, grace)
}

func (r *slowRemover) Logs(ctx context.Context, id string, o runner.Output, w io.Writer) error {
	if r.removing.Load() {
		return errors.New("can not get logs from container which is dead or marked for removal")
	}
	return r.fakeEngine.Logs(ctx, id, o, w)
}

func TestBeforeOutputWhileItsContainerIsRemoved(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.crashLogDir = t.TempDir()
		runTaskIgnoringStop(h, fsm.TaskLevel, shopSpec("acts:1"))
		h.stop()
		h.startWith(&slowRemover{fakeEngine: h.engine})
		h.apply(fsm.TimeOutTask{Service: "shop", Build: 1, Attempt: 1})
		h.advance(shopGrace / 2)
		var out strings.Builder
		if err := h.runner.TaskLogs(h.t.Context(), "shop", runner.Output{}, &out); err != nil || out.String() != "table 1 of 2\n" {
			t.Errorf("output = %q, %v; want the command's line", out.String(), err)
		}
	})
}
