package runner_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

const jobGrace = 2 * time.Minute

// shutdownNode runs the server acts/1, and has the worker service "jobs".
type shutdownNode struct {
	*testNode
	signals atomic.Int32 // sent by StopWorkers
}

func withShutdownNode(t *testing.T, f func(h *shutdownNode)) {
	withTestNode(t, func(tn *testNode) {
		h := &shutdownNode{testNode: tn}
		h.edit = func(cfg *runner.Config) { cfg.StopAndKeep = h.stopAndKeep }
		h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: h.View().Applied})
		h.place(1, "n1", 8000)

		spec := appspec.Spec{Name: "jobs", Image: "acts:1", Private: true, Grace: appspec.Duration(jobGrace)}
		spec.Health.Type = appspec.HealthNone
		h.apply(fsm.PutService{Spec: spec.WithDefaults(), Marks: appspec.SpecMarks{Compose: true, AllowsWorker: true}})

		h.start()
		h.advance(soon)
		f(h)
	})
}

// stopAndKeep takes a minute, unless the container ignores its signal.
func (h *shutdownNode) stopAndKeep(_ context.Context, id string, grace time.Duration) (killed bool, err error) {
	h.signals.Add(1)
	h.engine.locked(func() { killed = h.engine.ignoresStop[h.engine.containers[id].Name] })
	if !killed {
		grace = time.Minute
	}

	virtualSleep(grace)
	h.engine.locked(func() { h.engine.exit(id, 0, "") })
	return killed, nil
}

// placeJob places a worker, and returns the name of its container.
func (h *shutdownNode) placeJob(number int) string {
	h.apply(fsm.Place{Service: "jobs", Number: number, Node: "n1", Port: 8100 + number})
	row := h.jobRow(number)
	h.apply(fsm.ReportListening{
		Node: "n1", Service: "jobs", Number: number, Created: row.Created, Listening: fsm.ListeningNever,
	})
	return runner.Name(clusterID, row)
}

func (h *shutdownNode) jobRow(number int) fsm.Container {
	row, _ := h.View().Container("jobs", number)
	return row
}

// stopWorkers returns how long StopWorkers took, in virtual time.
func (h *shutdownNode) stopWorkers() time.Duration {
	began := time.Now()
	h.runner.StopWorkers(h.t.Context())
	return time.Since(began).Round(time.Minute)
}

func TestShutdownStopsOnlyWorkersAndAllAtOnce(t *testing.T) {
	withShutdownNode(t, func(h *shutdownNode) {
		if limit := h.runner.WorkerStopLimit(); limit != 0 {
			t.Errorf("limit without workers = %s, want 0", limit)
		}

		quick, stubborn := h.placeJob(1), h.placeJob(2)
		h.engine.locked(func() { h.engine.ignoresStop[stubborn] = true })
		h.advance(soon)

		if took := h.stopWorkers(); took != jobGrace {
			t.Errorf("StopWorkers took %s, want the grace period of %s", took, jobGrace)
		}
		h.wantContainers(h.containerName(1)+"=running", quick+"=exited", stubborn+"=exited")
	})
}

func TestWorkerStartsAgainOnlyAfterTheShutdown(t *testing.T) {
	withShutdownNode(t, func(h *shutdownNode) {
		stopped := h.placeJob(1)
		h.advance(soon)

		h.mu.Lock()
		h.leader, h.leaderless = false, true // so the node restarts what exits
		h.mu.Unlock()

		h.stopWorkers()
		h.advance(time.Minute)
		h.wantContainers(h.containerName(1)+"=running", stopped+"=exited")

		h.stop()
		h.start()
		h.advance(soon)
		h.wantContainers(h.containerName(1)+"=running", stopped+"=running")
	})
}

func TestShutdownWaitsForAWorkerThatIsStarting(t *testing.T) {
	withShutdownNode(t, func(h *shutdownNode) {
		h.stop()
		name := h.placeJob(1)
		h.engine.locked(func() { h.engine.startDelay[name] = 10 * time.Second })
		h.start()
		h.advance(soon)

		h.stopWorkers()
		h.wantContainers(h.containerName(1)+"=running", name+"=exited")
	})
}

func TestShutdownDoesNotSignalAWorkerTwice(t *testing.T) {
	withShutdownNode(t, func(h *shutdownNode) {
		name := h.placeJob(1)
		h.engine.locked(func() { h.engine.ignoresStop[name] = true })
		h.advance(soon)
		h.apply(fsm.Drain{Row: h.jobRow(1).Row()})
		h.apply(fsm.Stop{Row: h.jobRow(1).Row()})
		h.advance(time.Minute)

		if took := h.stopWorkers(); took != time.Minute || h.signals.Load() != 0 {
			t.Errorf("StopWorkers took %s and sent %d signals, want it to wait a minute", took, h.signals.Load())
		}
		h.wantContainers(h.containerName(1) + "=running")
	})
}
