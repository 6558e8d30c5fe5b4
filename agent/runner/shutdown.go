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
func (r *Runner) WorkerStopLimit() time.Duration {
	v := r.runningView()

	var limit time.Duration
	for _, row := range r.workerRows(v) {
		sv, _ := v.Service(row.Service)
		limit = max(limit, runTimeout+sv.GraceOf(row)+killTimeout) // it may be starting
	}
	return limit
}

// StopWorkers stops this node's workers at the same time, each with its grace period, and returns when all have
// exited. This process starts no worker afterwards. Their rows stay, so the next process does.
func (r *Runner) StopWorkers(ctx context.Context) {
	r.mu.Lock()
	r.shuttingDown = true
	r.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, r.WorkerStopLimit())
	defer cancel()

	v := r.runningView()
	var stops sync.WaitGroup
	for _, row := range r.workerRows(v) {
		sv, _ := v.Service(row.Service)
		stops.Go(func() {
			if err := r.stopWorker(ctx, sv, row); err != nil {
				r.log.Warn("failed to stop a worker before the shutdown", "service", row.Service, "number", row.Number,
					"reason", err)
			}
		})
	}
	stops.Wait()
}

// runningView returns a state that has the running containers, also if this process has never had a leader.
func (r *Runner) runningView() *fsm.State {
	if r.cfg.RoutedView != nil {
		return r.cfg.RoutedView()
	}
	return r.views.View()
}

func (r *Runner) workerRows(v *fsm.State) []fsm.Container {
	if r.cfg.StopAndKeep == nil {
		return nil
	}

	var rows []fsm.Container
	for _, row := range v.RowsOn(r.cfg.Node) {
		if sv, _ := v.Service(row.Service); sv.IsWorker() {
			rows = append(rows, row)
		}
	}
	return rows
}

// isHeldForShutdown reports whether an action would start a worker again, or cut its grace period short.
// The caller holds r.mu.
func (r *Runner) isHeldForShutdown(k rowKey, a rowAction, v *fsm.State) bool {
	if !r.shuttingDown || a.verb == verbReport {
		return false
	}

	sv, _ := v.Service(k.service)
	return sv.IsWorker()
}

func (r *Runner) stopWorker(ctx context.Context, sv fsm.Service, row fsm.Container) error {
	// A container that is starting is not listed yet, and one that is stopping must not get a second signal.
	for r.isChanging(rowKey{row.Service, row.Number}) {
		if !backoff.Sleep(ctx, operationPollInterval) {
			return context.Cause(ctx)
		}
	}

	labels := r.nodeLabels()
	labels[LabelService] = row.Service
	labels[LabelNumber] = strconv.Itoa(row.Number)

	listCtx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	list, err := r.engine.List(listCtx, labels)
	if err != nil {
		return err
	}

	for _, c := range list {
		if !isAlive(c) {
			continue
		}
		if err := r.stopForShutdown(ctx, sv, row, c); err != nil {
			return err
		}
	}
	return nil
}

// isChanging reports whether an operation is starting or stopping a container of a row.
func (r *Runner) isChanging(k rowKey) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	state := r.rowStates[k]
	return state != nil && state.op != nil && state.op.verb != verbReport
}

// stopForShutdown keeps the container, as Docker does at a shutdown.
func (r *Runner) stopForShutdown(ctx context.Context, sv fsm.Service, row fsm.Container, c Container) error {
	done, err := r.gate.beginStop(ctx, c.ID)
	if err != nil {
		return err
	}
	defer done()

	r.logRemoval(rowKeyOf(c), c, "stopping container", "the machine is shutting down")

	grace := sv.GraceOf(row)
	killed, err := r.cfg.StopAndKeep(ctx, c.ID, grace)
	if killed {
		r.log.Warn("container killed", "service", row.Service, "number", row.Number, "container", c.Name,
			"reason", killReason(sv, grace))
	}
	return err
}
