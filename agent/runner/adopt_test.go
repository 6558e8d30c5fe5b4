package runner_test

import (
	"fmt"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
)

func TestAdoptionAfterRestart(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		for n := range 4 {
			h.place(n+1, "n1", 8000+n)
		}
		h.start()
		h.advance(soon)
		h.stop()
		h.wantContainers(h.containerName(1)+"=running", h.containerName(2)+"=running", h.containerName(3)+"=running",
			h.containerName(4)+"=running")
		h.engine.crash(h.containerName(2), 137, "") // while the runner is down
		h.engine.forceRemove(h.containerName(3))
		h.relaunch(4, "n1", 8003)
		h.start()
		h.advance(soon)
		h.wantRow(1, fsm.Running, "")
		h.wantRow(2, fsm.Stopped, "exit code 137")
		h.wantRow(3, fsm.Stopped, "removed externally")
		h.wantRow(4, fsm.Running, "")
		h.wantContainers(h.containerName(1)+"=running", h.containerName(2)+"=exited", h.containerName(4)+"=running")
		if h.engine.starts != 5 || !h.runner.Ready() {
			t.Errorf("%d starts, want 5; ready: %v", h.engine.starts, h.runner.Ready())
		}
		if n := h.logs.count("container adopted"); n != 1 {
			t.Errorf("adoption was logged %d times, want 1", n)
		}
	})
}

func TestManualRestartOnlyChangesAddress(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		h.engine.locked(func() {
			b := h.engine.find(h.containerName(1))
			b.Addr = "172.17.0.99:8000"
			h.engine.publish(b, "start")
		})
		h.advance(soon)
		h.wantRow(1, fsm.Running, "")
		if got := h.row(1).LocalAddr; got != "172.17.0.99:8000" {
			t.Errorf("address %s", got)
		}
	})
}

func TestUnreportedStartIsAdopted(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.setLeader(false)
		h.start()
		h.advance(soon)
		h.stop()
		h.setLeader(true)
		h.start()
		h.advance(soon)
		h.wantRow(1, fsm.Running, "")
		if h.engine.starts != 1 {
			t.Errorf("%d starts", h.engine.starts)
		}
	})
}

func TestCreatedButUnstartedContainerIsRecreated(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.engine.locked(func() { h.engine.startDelay[h.containerName(1)] = 10 * time.Second })
		h.start()
		h.advance(soon)
		h.stop()
		h.wantContainers(h.containerName(1) + "=created")
		h.engine.locked(func() { clear(h.engine.startDelay) })
		h.start()
		h.advance(soon)
		h.wantRow(1, fsm.Running, "")
		h.wantContainers(h.containerName(1) + "=running")
	})
}

func TestWorkerChangesNothingUntilCaughtUp(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.place(2, "n1", 8001)
		h.start()
		h.advance(soon)
		h.stop()
		old := h.containerName(1)
		h.freezeView(true) // the view from before the restart
		h.relaunch(1, "n2", 8000)
		h.place(3, "n1", 8005)
		h.caughtUp = make(chan struct{})
		h.start()
		h.advance(time.Minute)
		h.wantContainers(old+"=running", h.containerName(2)+"=running")
		if h.runner.Ready() {
			t.Error("ready before the view was caught up")
		}
		h.freezeView(false)
		close(h.caughtUp)
		h.advance(soon)
		h.wantContainers(h.containerName(2)+"=running", h.containerName(3)+"=running")
		select {
		case <-h.runner.Reconciled():
		default:
			t.Error("not reconciled")
		}
	})
}

func TestReadyWaitsBrieflyForOrphansInTheirGracePeriod(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		h.stop()
		orphan := h.containerName(1)
		h.engine.locked(func() { h.engine.ignoresStop[orphan] = true })
		h.relaunch(1, "n2", 8000)
		h.start()
		h.advance(time.Second)
		if h.runner.Ready() {
			t.Error("ready a second after an orphan's stop signal")
		}

		h.advance(8 * time.Second)
		h.wantContainers(orphan + "=running")
		if !h.runner.Ready() {
			t.Error("not ready until the orphan's grace period has ended")
		}

		h.advance(2 * time.Second)
		h.wantContainers()
	})
}

func TestNewOrphanIsStoppedAfterDelay(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		old := h.containerName(1)
		h.relaunch(1, "n2", 8000)
		h.advance(9 * time.Second)
		h.wantContainers(old + "=running")
		if n := h.logs.count("generation 2 is on n2"); n != 1 {
			t.Errorf("the reassignment was logged %d times, want 1", n)
		}
		h.advance(2 * time.Second)
		h.wantContainers()
	})
}

func TestOrphanOnNeededPortIsKilledImmediately(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.place(2, "n1", 8001)
		h.start()
		h.advance(soon)
		h.relaunch(1, "n2", 8002) // its old container still holds 8000
		h.advance(soon)
		h.place(3, "n1", 8000)
		h.relaunch(2, "n2", 8001)
		h.advance(soon)
		h.relaunch(2, "n1", 8001) // back again, so generation 1 blocks generation 3
		h.advance(soon)
		h.wantRow(3, fsm.Running, "")
		h.wantRow(2, fsm.Running, "")
		h.wantContainers(h.containerName(2)+"=running", h.containerName(3)+"=running")
		for _, r := range h.store.View().Containers {
			if r.PortTaken {
				t.Errorf("port %d was reported as taken by a container of ours", r.Port)
			}
		}
	})
}

func TestContainerOfRemovedRowIsStopped(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		name := h.containerName(1)
		h.apply(fsm.Drain{Row: h.row(1).Row()})
		h.apply(fsm.Forget{Row: h.row(1).Row()})
		h.advance(soon)
		h.wantContainers(name + "=running")
		h.advance(12 * time.Second)
		h.wantContainers()
	})
}

func TestForeignContainersAreLeftAlone(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		other := map[string]string{runner.LabelCluster: "c-2", runner.LabelNode: "n1", runner.LabelService: "acts", runner.LabelNumber: "1"}
		peer := map[string]string{runner.LabelCluster: clusterID, runner.LabelNode: "n2", runner.LabelService: "acts",
			runner.LabelNumber: "9"}
		broken := map[string]string{runner.LabelCluster: clusterID, runner.LabelNode: "n1", runner.LabelNumber: "x"}
		h.engine.addExternal(runner.Container{Name: "other", State: "running", Labels: other})
		h.engine.addExternal(runner.Container{Name: "peer", State: "running", Labels: peer})
		h.engine.addExternal(runner.Container{Name: "broken", State: "running", Labels: broken})
		h.engine.addExternal(runner.Container{Name: "plain", State: "exited"})
		h.start()
		h.advance(time.Minute)
		h.wantContainers("other=running", "peer=running", "plain=exited") // "broken" has our labels but no row, so it is an orphan
	})
}

// A number that was removed and placed again starts at generation 1, so its container has the same
// name as the old row's.
func TestStaleContainerWithSameNameIsReplaced(t *testing.T) {
	for _, node := range []string{"n1", "n2"} { // n2 shares this engine, its daemon is dead
		for _, state := range []string{"running", "exited"} {
			withTestNode(t, func(h *testNode) {
				h.place(1, "n1", 8000)
				name := h.containerName(1)
				h.engine.addExternal(runner.Container{Name: name, State: state, HostIP: "127.0.0.2",
					HostPort: 8000, Labels: map[string]string{
						runner.LabelCluster: clusterID, runner.LabelNode: node, runner.LabelService: "acts",
						runner.LabelNumber: "1", runner.LabelGeneration: "1", runner.LabelCreated: "1",
					}})
				h.start()
				h.advance(soon)
				h.wantRow(1, fsm.Running, "")
				h.wantContainers(name + "=running")
				if h.engine.starts != 1 {
					t.Errorf("%d starts", h.engine.starts)
				}
			})
		}
	}
}

// A newer row's container on another node of this engine is never removed.
func TestNewerContainerWithSameNameIsKept(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		name := h.containerName(1)
		h.engine.addExternal(runner.Container{Name: name, State: "running", Labels: map[string]string{
			runner.LabelCluster: clusterID, runner.LabelNode: "n2", runner.LabelService: "acts",
			runner.LabelNumber: "1", runner.LabelGeneration: "1", runner.LabelCreated: "999",
		}})
		h.start()
		h.advance(soon)
		h.wantRow(1, fsm.Stopped, "is in use by a container")
		h.wantContainers(name + "=running")
	})
}

// A container that the engine cannot kill keeps the node from being ready, but does not delay other
// reports.
func TestUnkillableContainerBlocksOnlyReady(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		h.stop()
		old := h.containerName(1)
		h.engine.locked(func() { h.engine.stuck[old] = true })
		h.relaunch(1, "n1", 8001)
		now := h.row(1)
		h.engine.addExternal(runner.Container{Name: h.containerName(1), State: "running", HostIP: "127.0.0.1",
			HostPort: 8001, Labels: map[string]string{
				runner.LabelCluster: clusterID, runner.LabelNode: "n1", runner.LabelService: "acts", runner.LabelNumber: "1",
				runner.LabelGeneration: fmt.Sprint(now.Generation), runner.LabelCreated: fmt.Sprint(now.Created),
			}})
		h.start()
		h.advance(10 * time.Second)
		h.wantRow(1, fsm.Running, "")
		if h.runner.Ready() {
			t.Error("ready while an older generation runs")
		}
		if n := h.logs.count("container killed"); n != 1 {
			t.Errorf("the kill was logged %d times, want 1", n)
		}
		h.engine.locked(func() { clear(h.engine.stuck) })
		h.advance(3 * time.Second)
		h.wantContainers(h.containerName(1) + "=running")
		if !h.runner.Ready() {
			t.Error("not ready")
		}
	})
}
