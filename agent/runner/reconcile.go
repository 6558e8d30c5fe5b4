package runner

import (
	"context"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Limits of a pass.
const (
	// listTimeout limits one listing. A hundred containers take less than a second.
	listTimeout = 5 * time.Second
	// maxOperations limits concurrent operations. A node has tens of rows, and a stop mostly waits.
	maxOperations = 64
	// maxStarts limits concurrent starts. On two cores, an engine gains nothing from more than a
	// few.
	maxStarts = 8
)

// passSnapshot is the input of one pass: this node's rows and its existing containers.
type passSnapshot struct {
	view        *fsm.State
	rows        map[rowKey]fsm.Container
	present     map[rowKey][]Container
	neededPorts map[int]bool     // ports of this node's rows
	portHolders map[int][]rowKey // of the live containers, by host port
	orphans     []Container      // the live containers without a row
	scope       listingScope
	now         time.Time
	// stopping are the before commands that are within their grace period.
	stopping []taskKey
	causes   map[string]exitCause
	// awaitsPin has the services whose containers must not stop yet.
	awaitsPin map[string]bool
}

// pass lists the containers, compares them with the rows, and starts the necessary operations. It
// returns the maximum time until the next pass, or an error if the engine is unavailable.
func (r *Runner) pass(ctx context.Context) (time.Duration, error) {
	// An operation that started before the listing may make it stale. Such rows wait for the pass
	// that follows the end of their operation.
	busy, listed := r.busyRows(), time.Now()
	list, scope, err := r.listForPass(ctx, busy)
	if err != nil {
		return 0, err
	}

	r.failingStops.forgetEnded(list)

	list, spares := withoutSpares(list)
	list, pins := withoutPins(list)
	list, kept := withoutKept(list)
	r.sweepFiles(ctx, slices.Concat(list, r.restartedFileOwners(list), r.keptFileOwners(kept)), busy)

	stopping := r.stoppingTasks(list)
	list = r.reconcileTasks(ctx, list)
	r.markDying(list, time.Now())
	r.markFrozen(list, listed)
	r.markLeaseStops(list)
	r.addHints(ctx, list)

	if scope == nil && r.reportsAddresses() {
		r.reportAddresses(list, busy)
	}

	snap := r.takeSnapshot(list)
	snap.scope = scope
	snap.stopping, snap.causes = stopping, r.witness.causes(list, snap.now)
	r.metrics.recordPass(len(list))
	r.observeStarts(ctx, snap)

	r.mu.Lock()
	defer r.mu.Unlock()

	snap.awaitsPin = r.reconcilePins(ctx, snap, pins)

	wait := time.Until(r.lastListing.expires)
	settled := true
	for _, k := range sortedKeys(snap.rows, snap.present) {
		at, done := r.reconcileRow(ctx, k, snap, busy[k])
		settled = settled && done
		if !at.IsZero() {
			wait = min(wait, max(at.Sub(snap.now), passGap))
		}
	}

	r.reconcileSpares(ctx, snap, spares)
	r.reconcileKept(ctx, snap, kept)
	r.reconcileRecords(ctx, snap, busy)
	r.sweepImageVolumes(snap, busy)
	r.reportImageData(ctx, snap)
	r.renewCertificates(ctx, snap)

	r.pruneRowStates(func(k rowKey) bool {
		_, wanted := snap.rows[k]
		return wanted || len(snap.present[k]) > 0
	})

	if settled && !r.Ready() {
		r.log.Info("initial reconciliation complete", "rows", len(snap.rows))
		close(r.reconciled)
	}

	return wait, nil
}

// isLeaderless reports whether there has been no leader for a while.
func (r *Runner) isLeaderless() bool { return r.cfg.IsLeaderless != nil && r.cfg.IsLeaderless() }

func (r *Runner) busyRows() map[rowKey]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	busy := map[rowKey]bool{}
	for k, state := range r.rowStates {
		busy[k] = state.op != nil
	}
	for k := range r.activeTasks {
		busy[rowKey{k.service, 0}] = true
	}
	for _, service := range r.oneOffs {
		busy[rowKey{service, 0}] = true
	}
	return busy
}

func (r *Runner) listContainers(ctx context.Context) ([]Container, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	list, err := r.engine.List(ctx, r.nodeLabels())
	if err != nil {
		return nil, fmt.Errorf("list this node's containers: %w", err)
	}

	r.records.describeRuns(list)
	return list, nil
}

// takeSnapshot reads the view after the listing, so that rows are never older than the containers.
func (r *Runner) takeSnapshot(list []Container) passSnapshot {
	snap := passSnapshot{view: r.views.View(), rows: map[rowKey]fsm.Container{}, present: groupByRow(list),
		neededPorts: map[int]bool{}, portHolders: map[int][]rowKey{}, now: time.Now()}
	for _, row := range snap.view.RowsOn(r.cfg.Node) {
		k := rowKey{row.Service, row.Number}
		snap.rows[k] = row
		snap.neededPorts[row.Port] = true
	}

	for _, c := range list {
		if !isAlive(c) {
			continue
		}
		k := rowKeyOf(c)
		snap.portHolders[c.HostPort] = append(snap.portHolders[c.HostPort], k)
		if _, hasRow := snap.rows[k]; !hasRow {
			snap.orphans = append(snap.orphans, c)
		}
	}

	return snap
}

func (s passSnapshot) row(k rowKey) *fsm.Container {
	if r, ok := s.rows[k]; ok {
		return &r
	}
	return nil
}

// specOf returns the spec of a row's build, or the zero spec if row is nil.
func (s passSnapshot) specOf(row *fsm.Container) appspec.Spec {
	if row == nil {
		return appspec.Spec{}
	}
	sv, _ := s.view.Service(row.Service)
	return sv.SpecOf(*row)
}

// isBlocked reports whether a row must wait for another live container. That container either holds
// the row's port, or no longer has a row and so may still write to a single-writer volume. The
// latter also applies to a before command that is being stopped.
func (s passSnapshot) isBlocked(k rowKey, row *fsm.Container) bool {
	if row == nil {
		return false
	}
	sv, _ := s.view.Service(row.Service)
	_, exclusive := s.view.RequiredVolume(sv.Spec)
	orphanMayWrite := slices.ContainsFunc(s.orphans, func(c Container) bool {
		return mayShareVolume(c, sv.Spec) || mayShareVolume(c, sv.SpecOf(*row))
	})
	if exclusive && (orphanMayWrite || s.taskMayWrite(sv)) {
		return true
	}
	return slices.ContainsFunc(s.portHolders[row.Port], func(holder rowKey) bool { return holder != k })
}

// reconcileRow plans one row and starts the operation that it needs. It returns when to check the
// row again, and whether the row is settled, so that it does not delay Ready.
func (r *Runner) reconcileRow(ctx context.Context, k rowKey, snap passSnapshot, wasBusy bool) (at time.Time, settled bool) {
	state, row := r.rowState(k), snap.row(k)
	if state.op != nil {
		if state.op.superseded(row) {
			state.op.cancel(errSuperseded)
		}
		return time.Time{}, !state.op.delaysReady(snap.now)
	}

	if wasBusy {
		r.wakeFor(k.service)
		return time.Time{}, false
	}

	state.syncWithRow(row)
	r.trackOrphans(k, state, row, snap)
	r.observeRun(k, snap)

	unleased := r.lacksLease(row, snap.specOf(row))
	a := planAction(planInput{
		spec: snap.specOf(row), causes: snap.causes, level: snap.view.Level, shuttingDown: r.shuttingDown,
		row: row, present: snap.present[k], state: *state, neededPorts: snap.neededPorts,
		blocked: unleased || snap.isBlocked(k, row), firstPass: !r.Ready(), orphanDelay: r.cfg.StopOrphansAfter, now: snap.now,
		leaderless: r.isLeaderless(), hostIP: r.registeredHostIP(snap.view), restartable: r.findRestartable(k, snap),
	})
	a = r.clearingNamesakes(a, row)
	if a.verb == verbNone {
		r.logAdopted(k, state, row, snap)
		return a.recheckAt, true
	}

	if r.isHeldForShutdown(k, a, snap.view) {
		return time.Time{}, true
	}

	if snap.now.Before(state.notBefore) {
		return state.notBefore, a.verb != verbReap
	}

	if a.verb == verbStop && snap.awaitsPin[k.service] {
		return time.Time{}, true // the pin's creation triggers the next pass
	}

	exceedsStartLimit := a.run && r.starts >= maxStarts
	if r.running >= maxOperations || exceedsStartLimit {
		return time.Time{}, !blocksReady(a.verb) // the end of an operation triggers the next pass
	}
	if !snap.scope.includes(k.service) { // an event may have been lost since its containers were listed
		r.wake()
		return time.Time{}, false
	}

	r.startOperation(ctx, k, state, row, snap, a)
	return a.recheckAt, !blocksReady(a.verb)
}

// blocksReady reports whether Ready waits for this kind of operation. A node is ready once it has
// reported its containers and removed the stale ones. Starts and requested stops are routine.
func blocksReady(v actionVerb) bool { return v == verbReap || v == verbReport }

// logAdopted logs, once, a container that was already running at startup.
func (r *Runner) logAdopted(k rowKey, state *rowState, row *fsm.Container, snap passSnapshot) {
	if row == nil || r.Ready() || state.adopted || state.started {
		return
	}
	for _, c := range snap.present[k] {
		if isAlive(c) {
			state.adopted = true
			r.log.Info("container adopted", "service", k.service, "number", k.number, "generation", row.Generation, "phase", row.Observed)
		}
	}
}

// trackOrphans records since when a container has had no row, and logs each change.
func (r *Runner) trackOrphans(k rowKey, state *rowState, row *fsm.Container, snap passSnapshot) {
	orphans := row == nil && slices.ContainsFunc(snap.present[k], isAlive)
	switch {
	case orphans && state.orphanSince.IsZero():
		state.orphanSince = snap.now
		r.log.Info("container is no longer assigned to this node and will be stopped", "service", k.service,
			"number", k.number, "reason", snap.orphanReason(k))
	case !orphans && !state.orphanSince.IsZero():
		state.orphanSince = time.Time{}
		if row != nil {
			r.log.Info("container is assigned to this node again", "service", k.service, "number", k.number, "generation", row.Generation)
		}
	}
}

func (s passSnapshot) orphanReason(k rowKey) string {
	if row, ok := s.view.Container(k.service, k.number); ok {
		return fmt.Sprintf("generation %d is on %s", row.Generation, row.Node)
	}
	return "it was removed from the cluster state"
}
