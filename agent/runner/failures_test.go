package runner_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestPortConflictIsReported(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.engine.locked(func() { h.engine.taken["127.0.0.1:8000"] = true })
		h.place(1, "n1", 8000)
		spy := &spyEngine{fakeEngine: h.engine}
		h.startWith(spy)
		h.advance(soon)
		h.wantRow(1, fsm.Pending, "port 8000 is in use on n1")
		if !h.row(1).PortTaken {
			t.Fatal("port_taken is not set")
		}
		h.advance(16 * time.Second)
		if n := spy.runs(); n > 4 {
			t.Errorf("%d tries in 16 s", n)
		}
		if n := h.logs.count("failed to start container"); n != 1 {
			t.Errorf("the failure was logged %d times, want 1", n)
		}
		h.relaunch(1, "n1", 8001)
		h.advance(soon)
		h.wantRow(1, fsm.Running, "")
		h.wantContainers(h.containerName(1) + "=running")
	})
}

func TestStartIsRetriedWhenPortBecomesFree(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.engine.locked(func() { h.engine.taken["127.0.0.1:8000"] = true })
		h.engine.locked(func() {
			h.engine.startDelay[runner.Name(clusterID, fsm.Container{Service: "acts", Number: 1, Generation: 1})] = 2 * time.Second
		})
		h.place(1, "n1", 8000)
		h.start()
		h.advance(3 * time.Second)
		// A slow start was reported first; phases do not go back to pending.
		if r := h.row(1); !r.PortTaken || r.Observed != fsm.Starting {
			t.Fatalf("row is %s, port taken %v", r.Observed, r.PortTaken)
		}
		h.engine.locked(func() { clear(h.engine.taken) })
		h.advance(10 * time.Second)
		if r := h.row(1); r.PortTaken || r.Observed != fsm.Running {
			t.Errorf("row is %s, port taken %v", r.Observed, r.PortTaken)
		}
	})
}

// The leader handles the backoff after a failed start. The runner reports the reason once, and does
// not retry until the next generation.
func TestFailedStartIsReportedOnce(t *testing.T) {
	foreign := func(h *testNode) {
		h.engine.addExternal(runner.Container{Name: h.containerName(1), State: "running", Labels: map[string]string{"owner": "other"}})
	}
	for _, c := range []struct {
		what   string
		inject func(h *testNode)
		reason string
		left   int
	}{
		{"no image", func(h *testNode) { clear(h.engine.images) }, "can not run on n1: image acts:1 not found: build or load it on that node", 0},
		{"foreign container", foreign, "is in use by a container that orch does not manage", 1},
		{"command", func(h *testNode) { h.engine.startErr["acts:1"] = errStart }, "can not run on n1: exec: no such file", 0},
		{"command, long error", func(h *testNode) { h.engine.startErr["acts:1"] = fmt.Errorf("%0300d: %w", 0, errStart) }, "000: exec: no such file", 0},
	} {
		t.Run(c.what, func(t *testing.T) {
			withTestNode(t, func(h *testNode) {
				h.place(1, "n1", 8000)
				c.inject(h)
				spy := &spyEngine{fakeEngine: h.engine}
				h.startWith(spy)
				h.advance(soon)
				h.wantRow(1, fsm.Stopped, c.reason)
				h.advance(time.Minute)
				if n := spy.runs(); n != 1 {
					t.Errorf("%d tries, want 1", n)
				}
				if got := h.engine.names(); len(got) != c.left {
					t.Errorf("containers left: %v", got)
				}
				h.engine.locked(func() { h.engine.images["acts:1"] = true; clear(h.engine.startErr) })
				h.relaunch(1, "n1", 8000)
				h.advance(soon)
				h.wantRow(1, fsm.Running, "")
			})
		})
	}
}

func TestVolumeNameWithSlashesIsRejected(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.apply(fsm.PutService{Spec: appspec.Spec{Name: "evil", Image: "acts:1",
			Volumes: []appspec.Volume{{Name: "../../etc", Target: "/etc"}}}.WithDefaults()})
		h.apply(fsm.Place{Service: "evil", Number: 1, Node: "n1", Port: 8000})
		h.start()
		h.advance(soon)
		r, _ := h.store.View().Container("evil", 1)
		if r.Observed != fsm.Stopped || !strings.Contains(r.Reason, "without slashes") {
			t.Errorf("row is %s: %s", r.Observed, r.Reason)
		}
		h.wantContainers()
	})
}

func TestEngineOutageReportsNothingAsStopped(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.place(2, "n1", 8001)
		h.start()
		h.advance(soon)
		h.engine.setDown(true)
		h.engine.crash(h.containerName(1), 137, "")
		h.place(3, "n1", 8002)
		h.advance(time.Minute)
		for n := 1; n <= 2; n++ {
			h.wantRow(n, fsm.Running, "") // an engine outage does not mean that the container has exited
		}
		h.wantRow(3, fsm.Pending, "")
		reason, since := h.runner.Impaired()
		if !strings.Contains(reason, "unavailable") || time.Since(since) < 50*time.Second {
			t.Errorf("impaired: %q since %s", reason, since)
		}
		if n := h.logs.count("is not responding"); n != 1 {
			t.Errorf("logged %d times", n)
		}
		h.engine.setDown(false)
		h.advance(3 * time.Second)
		h.wantRow(1, fsm.Stopped, "exit code 137")
		h.wantRow(2, fsm.Running, "")
		h.wantRow(3, fsm.Running, "")
		if reason, _ := h.runner.Impaired(); reason != "" {
			t.Errorf("still impaired: %s", reason)
		}
		h.engine.crash(h.containerName(2), 1, "") // events are received again
		h.advance(soon)
		h.wantRow(2, fsm.Stopped, "exit code 1")
	})
}

// midStartFailureEngine goes down in the middle of a start and returns an unrelated error.
type midStartFailureEngine struct{ *fakeEngine }

func (e midStartFailureEngine) Run(ctx context.Context, s runner.Spec) (runner.Container, error) {
	c, err := e.fakeEngine.Run(ctx, s)
	if err == nil {
		e.setDown(true)
		return runner.Container{}, errors.New("unexpected EOF")
	}
	return c, err
}

func TestEngineFailureDuringStartIsRetried(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.startWith(midStartFailureEngine{h.engine})
		h.advance(10 * time.Second)
		h.wantRow(1, fsm.Pending, "")
		h.engine.setDown(false)
		h.advance(3 * time.Second)
		h.wantRow(1, fsm.Running, "") // it had started
		if h.engine.starts != 1 {
			t.Errorf("%d starts", h.engine.starts)
		}
	})
}

func TestHungStartIsRetried(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.engine.locked(func() { h.engine.startDelay[h.containerName(1)] = time.Hour })
		h.start()
		h.advance(time.Minute)
		h.wantRow(1, fsm.Starting, "") // never stopped
		if n := h.logs.count("operation failed, retrying"); n != 1 {
			t.Errorf("the failure was logged %d times, want 1", n)
		}
		h.engine.locked(func() { clear(h.engine.startDelay) })
		h.advance(time.Minute)
		h.wantRow(1, fsm.Running, "")
	})
}

func TestReportsAreRetriedWithoutLeader(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.place(2, "n1", 8001)
		h.engine.locked(func() { h.engine.startDelay[h.containerName(2)] = 500 * time.Millisecond })
		h.start()
		h.advance(soon)
		h.setLeader(false)
		h.engine.crash(h.containerName(1), 1, "")
		h.advance(10 * time.Second) // acts/2 starts meanwhile
		h.engine.locked(func() {
			id := h.engine.find(h.containerName(2)).ID
			h.engine.exit(id, 1, "")
			h.engine.remove(id)
		})
		h.advance(50 * time.Second)
		if h.refused < 30 || h.refused > 200 {
			t.Errorf("%d proposals in a minute without a leader", h.refused)
		}
		h.setLeader(true)
		h.advance(3 * time.Second)
		h.wantRow(1, fsm.Stopped, "exit code 1")
		h.wantRow(2, fsm.Stopped, "removed externally") // not started a second time
		if h.engine.starts != 2 {
			t.Errorf("%d starts", h.engine.starts)
		}
	})
}

// The outage is reported once, only for rows that have not started, and not if it is brief.
func TestEngineOutageIsReportedForPendingRows(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		h.engine.setDown(true)
		h.place(2, "n1", 8001)
		running, pending := h.row(1), h.row(2)
		h.advance(4 * time.Second)
		if r := h.row(2); r.Index != pending.Index {
			t.Fatalf("after a brief outage, acts/2 is %s (%q), want no report", r.Observed, r.Reason)
		}
		h.advance(10 * time.Second)
		h.wantRow(2, fsm.Pending, fsm.ReasonNoEngine)
		if r := h.row(1); r.Index != running.Index {
			t.Errorf("acts/1 is %s (%q), want no report for a row that has started", r.Observed, r.Reason)
		}
		reportedAt := h.row(2).Index
		h.advance(time.Minute)
		if h.row(2).Index != reportedAt {
			t.Error("the outage was reported more than once")
		}
		h.engine.setDown(false)
		h.advance(time.Minute)
		h.wantRow(2, fsm.Running, "")
	})
}
