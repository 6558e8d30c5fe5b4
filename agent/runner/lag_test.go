package runner_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
)

// A container that starts during a slow listing must not look as if it had exited.
func TestSlowListingIsNotMistakenForExit(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.engine.listDelay = 40 * time.Millisecond
		h.start()
		for n := range 8 {
			name := runner.Name(clusterID, fsm.Container{Service: "acts", Number: n + 1, Generation: 1})
			h.engine.locked(func() { h.engine.startDelay[name] = time.Duration(5+n*7) * time.Millisecond })
			h.place(n+1, "n1", 8000+n)
			h.advance(time.Duration(n*11) * time.Millisecond)
		}
		h.advance(time.Second)
		for n := range 8 {
			h.wantRow(n+1, fsm.Running, "")
		}
		if h.engine.starts != 8 || h.reports() != 8 {
			t.Errorf("%d starts, %d reports, want 8 of each", h.engine.starts, h.reports())
		}
	})
}

func TestUnavailableEngineDoesNotFailRow(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.engine.locked(func() { h.engine.startErr["acts:1"] = errDown })
		spy := &spyEngine{fakeEngine: h.engine}
		h.startWith(spy)
		h.advance(20 * time.Second)
		h.wantRow(1, fsm.Pending, "")
		if n := spy.runs(); n < 8 || n > 30 {
			t.Errorf("%d tries in 20 s", n)
		}
		h.engine.locked(func() { clear(h.engine.startErr) })
		h.advance(3 * time.Second)
		h.wantRow(1, fsm.Running, "")
		if n := h.logs.count("succeeded after retries"); n != 1 {
			t.Errorf("the recovery was logged %d times, want 1", n)
		}
	})
}

func TestStopRequestSkipsBackoff(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.engine.locked(func() { h.engine.startErr["acts:1"] = errDown })
		h.start()
		h.advance(20 * time.Second)
		h.apply(fsm.Drain{Row: h.row(1).Row()})
		h.advance(soon)
		if !h.rowRemoved(1) {
			t.Error("the row of a container that never started is still there")
		}
	})
}

func TestFailedStartIsNotRepeatedWhileTheViewLags(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.engine.locked(func() { h.engine.startErr["acts:1"] = errStart })
		h.freezeView(true)
		spy := &spyEngine{fakeEngine: h.engine}
		h.startWith(spy)
		h.advance(5 * time.Second)
		if n := spy.runs(); n != 1 {
			t.Errorf("%d tries", n)
		}
		if n := h.reports(); n > 6 {
			t.Errorf("%d reports in 5 s", n)
		}
	})
}

func TestStaleReportLogsNoWarning(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		old := h.containerName(1)
		h.freezeView(true)
		h.relaunch(1, "n2", 8000)
		h.engine.crash(old, 1, "")
		h.advance(soon)
		if n := h.logs.count("WARN"); n != 0 {
			t.Errorf("%d warnings", n)
		}
		h.freezeView(false)
		h.advance(3 * time.Second)
		h.wantContainers()
		h.wantRow(1, fsm.Pending, "")
	})
}

func TestLaggingViewRepeatsNothing(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.place(2, "n1", 8001)
		h.start()
		h.freezeView(true)
		h.advance(soon)
		h.engine.crash(h.containerName(2), 1, "")
		h.advance(soon)
		h.engine.locked(func() { h.engine.remove(h.engine.find(h.containerName(2)).ID) })
		h.advance(soon)
		if n := h.reports(); n != 3 { // running, running, stopped
			t.Errorf("%d reports", n)
		}
		h.freezeView(false)
		h.advance(3 * time.Second)
		h.wantRow(1, fsm.Running, "")
		h.wantRow(2, fsm.Stopped, "")
		if h.engine.starts != 2 {
			t.Errorf("%d starts", h.engine.starts)
		}
	})
}

func TestLogsReadsNewestContainer(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		labels := func(created, generation string) map[string]string {
			return map[string]string{runner.LabelCluster: clusterID, runner.LabelNode: "n1", runner.LabelService: "acts",
				runner.LabelNumber: "1", runner.LabelGeneration: generation, runner.LabelCreated: created}
		}
		h.engine.addExternal(runner.Container{Name: "a", State: "exited", Labels: labels("7", "9")})
		h.engine.addExternal(runner.Container{Name: "b", State: "running", Labels: labels("8", "2")})
		h.engine.addExternal(runner.Container{Name: "c", State: "exited", Labels: labels("8", "1")})
		h.engine.locked(func() { h.engine.find("b").log = "newest" })
		h.caughtUp = make(chan struct{})
		h.start()
		var b strings.Builder
		if err := h.runner.Logs(context.Background(), "acts", 1, runner.Output{}, &b); err != nil ||
			b.String() != "newest" {
			t.Errorf("logs %q, %v", b.String(), err)
		}
	})
}

func TestLogsOfExitedContainer(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		h.engine.crash(h.containerName(1), 1, "")
		h.advance(soon)
		var b strings.Builder
		if err := h.runner.Logs(context.Background(), "acts", 1, runner.Output{}, &b); err != nil ||
			b.String() != "started "+h.containerName(1)+"\n" {
			t.Errorf("logs of an ended container: %q, %v", b.String(), err)
		}
		err := h.runner.Logs(context.Background(), "acts", 2, runner.Output{}, &b)
		if !errors.Is(err, runner.ErrNoContainer) || !strings.Contains(err.Error(), "acts/2 on n1") {
			t.Errorf("logs of none: %v", err)
		}
	})
}

// blockingStartEngine is an engine whose starts cannot be canceled.
type blockingStartEngine struct {
	*fakeEngine
	release chan struct{}
}

func (e blockingStartEngine) Run(ctx context.Context, s runner.Spec) (runner.Container, error) {
	<-e.release
	return e.fakeEngine.Run(context.WithoutCancel(ctx), s)
}

func TestRunWaitsForOperationsInProgress(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		l := blockingStartEngine{h.engine, make(chan struct{})}
		h.startWith(l)
		h.advance(soon)
		returned := make(chan struct{})
		go func() { h.stop(); close(returned) }()
		h.advance(soon)
		select {
		case <-returned:
			t.Error("Run returned while a start was in progress")
		default:
		}
		close(l.release)
		<-returned
		h.wantContainers(h.containerName(1) + "=running")
		h.wantRow(1, fsm.Pending, "")
	})
}

// hungListEngine is an engine whose listings block until they are canceled.
type hungListEngine struct{ *fakeEngine }

func (e hungListEngine) List(ctx context.Context, _ map[string]string) ([]runner.Container, error) {
	<-ctx.Done()
	return nil, errDown
}

func TestShutdownIsNotAnEngineFailure(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.startWith(hungListEngine{h.engine})
		h.advance(soon)
		h.stop()
		if reason, _ := h.runner.Impaired(); reason != "" || h.logs.count("is not responding") != 0 {
			t.Errorf("impaired: %q", reason)
		}
		h.startWith(hungListEngine{h.engine})
		h.advance(10 * time.Second) // without a shutdown, the listing times out
		if reason, _ := h.runner.Impaired(); reason == "" {
			t.Error("a hung engine was not reported as an impairment")
		}
	})
}

// blockingKillEngine is an engine whose kills block until they are released.
type blockingKillEngine struct {
	*fakeEngine
	release chan struct{}
}

func (e blockingKillEngine) Kill(ctx context.Context, id string) error {
	select {
	case <-e.release:
	case <-ctx.Done():
	}
	return e.fakeEngine.Kill(ctx, id)
}

func TestReplacementIsCreatedDuringKill(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		l := blockingKillEngine{h.engine, make(chan struct{})}
		h.startWith(l)
		h.advance(soon)
		old := h.containerName(1)
		h.relaunch(1, "n1", 8000)
		h.advance(soon)
		h.wantContainers(old+"=running", h.containerName(1)+"=created")
		close(l.release)
		h.advance(soon)
		h.wantContainers(h.containerName(1) + "=running")
	})
}
