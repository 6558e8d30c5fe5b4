package worker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
)

// Limits of a pass.
const (
	// listTimeout bounds one listing: a hundred containers take under a second.
	listTimeout = 5 * time.Second
	// maxOperations bounds what is under way at once: a node holds tens of rows,
	// and a stop only waits.
	maxOperations = 64
	// maxStarts bounds starts at once: an engine on two cores gets no faster by
	// more than a few at a time.
	maxStarts = 8
)

// passSnapshot is what one pass looks at: the rows of this node and what is there.
type passSnapshot struct {
	view        *fsm.State
	rows        map[rowKey]fsm.Container
	present     map[rowKey][]Container
	neededPorts map[int]bool // ports of this node's rows
	now         time.Time
	// stopping are the before commands that are within their grace period.
	stopping []taskKey
}

// pass lists, compares and begins what is to be done. It returns the time until
// the next pass at the latest, or why the engine could not be asked.
func (w *Worker) pass(ctx context.Context) (time.Duration, error) {
	// What is under way before the listing may make it wrong: such rows wait for
	// the pass that the end of their operation brings.
	busy := w.busyRows()
	list, err := w.listContainers(ctx)
	if err != nil {
		return 0, err
	}
	list, spares := withoutSpares(list)
	w.sweepFiles(list, busy)
	stopping := w.stoppingTasks(list)
	list = w.reconcileTasks(ctx, list)
	w.markDying(list, time.Now())
	w.addHints(ctx, list)
	t := w.takeSnapshot(list)
	t.stopping = stopping
	w.metrics.recordPass(len(list))
	w.mu.Lock()
	defer w.mu.Unlock()
	wait := w.cfg.Interval
	settled := true
	for _, k := range sortedKeys(t.rows, t.present) {
		at, done := w.reconcileRow(ctx, k, t, busy[k])
		settled = settled && done
		if !at.IsZero() {
			wait = min(wait, max(at.Sub(t.now), passGap))
		}
	}
	w.reconcileSpares(ctx, t, spares)
	w.sweepImageVolumes(t, busy)
	w.pruneRowStates(func(k rowKey) bool {
		_, wanted := t.rows[k]
		return wanted || len(t.present[k]) > 0
	})
	if settled && !w.Ready() {
		w.log.Info("reconciled: what was here is adopted, nothing else runs", "rows", len(t.rows))
		close(w.reconciled)
	}
	return wait, nil
}

func (w *Worker) busyRows() map[rowKey]bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	busy := map[rowKey]bool{}
	for k, m := range w.rowStates {
		busy[k] = m.op != nil
	}
	for k := range w.activeTasks {
		busy[rowKey{k.service, 0}] = true
	}
	for _, service := range w.oneOffs {
		busy[rowKey{service, 0}] = true
	}
	return busy
}

func (w *Worker) listContainers(ctx context.Context) ([]Container, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	list, err := w.engine.List(ctx, w.nodeLabels())
	if err != nil {
		return nil, fmt.Errorf("list this node's containers: %w", err)
	}
	return list, nil
}

// takeSnapshot reads the view after the listing, so that a row is never older than what
// is there.
func (w *Worker) takeSnapshot(list []Container) passSnapshot {
	t := passSnapshot{view: w.views.View(), rows: map[rowKey]fsm.Container{}, present: groupByRow(list), neededPorts: map[int]bool{}, now: time.Now()}
	for _, r := range t.view.RowsOn(w.cfg.Node) {
		k := rowKey{r.Service, r.Number}
		t.rows[k] = r
		t.neededPorts[r.Port] = true
	}
	return t
}

func (t passSnapshot) row(k rowKey) *fsm.Container {
	if r, ok := t.rows[k]; ok {
		return &r
	}
	return nil
}

// isBlocked: a living container of another number still holds the row's port, or has no row any more
// and so may still write to a volume that allows one writer. So may a before command that is being stopped.
func (t passSnapshot) isBlocked(k rowKey, row *fsm.Container) bool {
	if row == nil {
		return false
	}
	sv, _ := t.view.Service(row.Service)
	_, exclusive := t.view.Awaits(sv.Spec)
	if exclusive && t.taskMayWrite(sv) {
		return true
	}
	for other, list := range t.present {
		_, hasRow := t.rows[other]
		for _, c := range list {
			if other != k && c.alive() && (c.HostPort == row.Port || exclusive && !hasRow) {
				return true
			}
		}
	}
	return false
}

// reconcileRow plans one row and begins what it needs. It returns when to look again
// and whether nothing is left that Ready must wait for.
func (w *Worker) reconcileRow(ctx context.Context, k rowKey, t passSnapshot, wasBusy bool) (at time.Time, settled bool) {
	m, row := w.rowState(k), t.row(k)
	if m.op != nil {
		if m.op.superseded(row) {
			m.op.cancel(errSuperseded)
		}
		return time.Time{}, !blocksReady(m.op.verb)
	}
	if wasBusy {
		w.wake()
		return time.Time{}, false
	}
	m.syncWithRow(row)
	w.trackOrphans(k, m, row, t)
	a := planAction(planInput{
		row: row, present: t.present[k], state: *m, neededPorts: t.neededPorts,
		blocked: t.isBlocked(k, row), firstPass: !w.Ready(), orphanDelay: w.cfg.StopOrphansAfter, now: t.now,
		leaderless: w.cfg.Alone != nil && w.cfg.Alone(),
	})
	if a.verb == verbNone {
		w.logAdopted(k, m, row, t)
		return a.recheckAt, true
	}
	if t.now.Before(m.notBefore) {
		return m.notBefore, a.verb != verbReap
	}
	if w.running >= maxOperations || a.run && w.starts >= maxStarts {
		return time.Time{}, !blocksReady(a.verb) // the end of an operation wakes the next pass
	}
	w.startOperation(ctx, k, m, row, t, a)
	return a.recheckAt, !blocksReady(a.verb)
}

// blocksReady: a node serves when it has said what is there and ended what should
// not be; starts and ordered stops are everyday work.
func blocksReady(v actionVerb) bool { return v == verbReap || v == verbReport }

// logAdopted logs what was found alive at the start, once.
func (w *Worker) logAdopted(k rowKey, m *rowState, row *fsm.Container, t passSnapshot) {
	if row == nil || w.Ready() || m.adopted || m.started {
		return
	}
	for _, c := range t.present[k] {
		if c.alive() {
			m.adopted = true
			w.log.Info("container adopted", "service", k.service, "number", k.number, "generation", row.Generation, "phase", row.Observed)
		}
	}
}

// trackOrphans keeps the time since which a container has had no row, and logs
// each change of mind.
func (w *Worker) trackOrphans(k rowKey, m *rowState, row *fsm.Container, t passSnapshot) {
	orphans := row == nil && slices.ContainsFunc(t.present[k], Container.alive)
	switch {
	case orphans && m.orphanSince.IsZero():
		m.orphanSince = t.now
		w.log.Info("container without a row: it will be stopped", "service", k.service, "number", k.number, "reason", t.orphanReason(k))
	case !orphans && !m.orphanSince.IsZero():
		m.orphanSince = time.Time{}
		if row != nil {
			w.log.Info("container has a row of this node again", "service", k.service, "number", k.number, "generation", row.Generation)
		}
	}
}

func (t passSnapshot) orphanReason(k rowKey) string {
	if r, ok := t.view.Container(k.service, k.number); ok {
		return fmt.Sprintf("generation %d is on %s", r.Generation, r.Node)
	}
	return "its row is gone"
}
