package runner

import (
	"context"
	"strconv"
	"sync"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

// In this file, a worker is a container of a service that never listens (fsm.Service.IsWorker). It calls other
// services through this node, so when the machine shuts down, it must finish its job before the node stops.

// operationPollInterval is how often StopWorkers checks whether a row's operation has ended.
const operationPollInterval = 100 * time.Millisecond

// WorkerStopLimit returns the longest time that StopWorkers takes, or 0 if this node has no worker to stop.
func (w *Worker) WorkerStopLimit() time.Duration {
	v := w.runningView()

	var limit time.Duration
	for _, row := range w.workerRows(v) {
		sv, _ := v.Service(row.Service)
		limit = max(limit, runTimeout+sv.GraceOf(row)+killTimeout) // it may be starting
	}
	return limit
}

// StopWorkers stops this node's workers at the same time, each with its grace period, and returns when all have
// exited. This process starts no worker afterwards. Their rows stay, so the next process does.
func (w *Worker) StopWorkers(ctx context.Context) {
	w.mu.Lock()
	w.shuttingDown = true
	w.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, w.WorkerStopLimit())
	defer cancel()

	v := w.runningView()
	var stops sync.WaitGroup
	for _, row := range w.workerRows(v) {
		sv, _ := v.Service(row.Service)
		stops.Go(func() {
			if err := w.stopWorker(ctx, sv, row); err != nil {
				w.log.Warn("failed to stop a worker before the shutdown", "service", row.Service, "number", row.Number,
					"reason", err)
			}
		})
	}
	stops.Wait()
}

// runningView returns a state that has the running containers, also if this process has never had a leader.
func (w *Worker) runningView() *fsm.State {
	if w.cfg.RoutedView != nil {
		return w.cfg.RoutedView()
	}
	return w.views.View()
}

func (w *Worker) workerRows(v *fsm.State) []fsm.Container {
	if w.cfg.StopAndKeep == nil {
		return nil
	}

	var rows []fsm.Container
	for _, row := range v.RowsOn(w.cfg.Node) {
		if sv, _ := v.Service(row.Service); sv.IsWorker() {
			rows = append(rows, row)
		}
	}
	return rows
}

// isHeldForShutdown reports whether an action would start a worker again, or cut its grace period short.
// The caller holds w.mu.
func (w *Worker) isHeldForShutdown(k rowKey, a rowAction, v *fsm.State) bool {
	if !w.shuttingDown || a.verb == verbReport {
		return false
	}

	sv, _ := v.Service(k.service)
	return sv.IsWorker()
}

func (w *Worker) stopWorker(ctx context.Context, sv fsm.Service, row fsm.Container) error {
	// A container that is starting is not listed yet, and one that is stopping must not get a second signal.
	for w.isChanging(rowKey{row.Service, row.Number}) {
		if !backoff.Sleep(ctx, operationPollInterval) {
			return context.Cause(ctx)
		}
	}

	labels := w.nodeLabels()
	labels[LabelService] = row.Service
	labels[LabelNumber] = strconv.Itoa(row.Number)

	listCtx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	list, err := w.engine.List(listCtx, labels)
	if err != nil {
		return err
	}

	for _, c := range list {
		if !isAlive(c) {
			continue
		}
		if err := w.stopForShutdown(ctx, sv, row, c); err != nil {
			return err
		}
	}
	return nil
}

// isChanging reports whether an operation is starting or stopping a container of a row.
func (w *Worker) isChanging(k rowKey) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	state := w.rowStates[k]
	return state != nil && state.op != nil && state.op.verb != verbReport
}

// stopForShutdown keeps the container, as Docker does at a shutdown.
func (w *Worker) stopForShutdown(ctx context.Context, sv fsm.Service, row fsm.Container, c Container) error {
	done, err := w.gate.beginStop(ctx, c.ID)
	if err != nil {
		return err
	}
	defer done()

	w.logRemoval(rowKeyOf(c), c, "stopping container", "the machine is shutting down")

	grace := sv.GraceOf(row)
	killed, err := w.cfg.StopAndKeep(ctx, c.ID, grace)
	if killed {
		w.log.Warn("container killed", "service", row.Service, "number", row.Number, "container", c.Name,
			"reason", killReason(sv, grace))
	}
	return err
}
