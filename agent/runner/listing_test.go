package runner_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

// countingEngine counts the containers in all listings.
type countingEngine struct {
	*fakeEngine
	listed atomic.Int64
}

func (e *countingEngine) List(ctx context.Context, labels map[string]string) ([]runner.Container, error) {
	list, err := e.fakeEngine.List(ctx, labels)
	e.listed.Add(int64(len(list)))
	return list, err
}

// placeNeighbors places a container each of the services web0, web1 and so on.
func (tn *testNode) placeNeighbors(count int) {
	for i := range count {
		name := fmt.Sprint("web", i)
		tn.apply(fsm.PutService{Spec: appspec.Spec{Name: name, Image: "acts:1"}.WithDefaults()})
		tn.apply(fsm.Place{Service: name, Number: 1, Node: "n1", Port: 8100 + i, Reason: "test"})
	}
}

// runFullPass leaves most of an interval until the next one.
func (tn *testNode) runFullPass() {
	tn.runner.Wake()
	tn.advance(soon)
}

func TestRepairListsNoOtherService(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		const neighbors = 50
		h.placeNeighbors(neighbors)
		e := &countingEngine{fakeEngine: h.engine}
		enableSpares(h)
		h.place(1, "n1", 8000)
		h.startWith(e)
		h.advance(time.Second)
		h.apply(fsm.SetStatus{Row: h.row(1).Row(), Status: true})
		h.advance(20 * time.Second)
		h.runFullPass()

		e.listed.Store(0)
		h.engine.crash(h.containerName(1), 1, "")
		h.advance(soon)
		h.wantRow(1, fsm.Stopped, "exit code 1")
		h.relaunch(1, "n1", 8000)
		h.advance(soon)
		h.wantRow(1, fsm.Running, "")
		if n := e.listed.Load(); n >= neighbors {
			t.Errorf("the repair listed %d containers, want fewer than its %d neighbors", n, neighbors)
		}
	})
}

// loseCrashEvent runs acts/1 beside web0, and lets it crash without an event. The function that it
// returns sends an event of web0.
func loseCrashEvent(h *testNode) (sendNeighborEvent func()) {
	h.placeNeighbors(1)
	h.place(1, "n1", 8000)
	h.start()
	h.advance(time.Second)
	h.runFullPass()
	h.engine.locked(func() { h.engine.dropEvents = true })
	h.engine.crash(h.containerName(1), 1, "")
	h.engine.locked(func() { h.engine.dropEvents = false })
	neighbor, _ := h.View().Container("web0", 1)
	return func() {
		h.engine.locked(func() { h.engine.publish(h.engine.find(runner.Name(clusterID, neighbor)), "exec") })
		h.advance(soon)
	}
}

func TestEventsDoNotPostponeFullPass(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		sendNeighborEvent := loseCrashEvent(h)
		for range runner.DefaultInterval / 2 / soon {
			sendNeighborEvent()
		}
		h.advance(runner.DefaultInterval / 2)
		h.wantRow(1, fsm.Stopped, "exit code 1")
	})
}

func TestOperationNeedsCurrentListing(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		sendNeighborEvent := loseCrashEvent(h)
		sendNeighborEvent()
		h.relaunch(1, "n1", 8000)
		h.advance(soon)
		h.wantRow(1, fsm.Running, "")
		if n := h.logs.count("container killed"); n != 0 {
			t.Errorf("%d containers were killed, want none: the old one had exited", n)
		}
	})
}
