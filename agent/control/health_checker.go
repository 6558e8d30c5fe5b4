package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"orch/fsm"
)

// healthChecker is the loop that probes every container at each interval and proposes the resulting
// status changes and restarts. A single goroutine owns the watches.
type healthChecker struct {
	*leaderTerm
	watches            map[rowKey]*rowWatch
	results            chan probeResult
	inFlight           int // probes and second opinions in flight; each sends one result
	round              uint64
	roundStart         time.Time // start of the current round
	firstRoundRecorded bool      // the "polled" event of this term has been committed
	tasks              sync.WaitGroup
	defaultPaths       defaultPathBuilds
	passing            passingBuilds
	successes          successPoller
}

// probeResult is the result of a probe or, if isOpinion is set, the owning node's second opinion.
type probeResult struct {
	key         rowKey
	err         error
	owner       ownerOpinion
	isOpinion   bool
	began       int64 // cluster time, ms
	unreachable error // see checkReach
}

func newHealthChecker(t *leaderTerm) *healthChecker {
	return &healthChecker{leaderTerm: t, watches: map[rowKey]*rowWatch{}, results: make(chan probeResult, maxProbes),
		defaultPaths: defaultPathBuilds{}, passing: passingBuilds{}}
}

func (h *healthChecker) run(ctx context.Context) error {
	changed, unsubscribe := h.views.Subscribe()
	defer unsubscribe()
	// Probes end when ctx is done. They never block on results, which has a slot for each of them.
	ctx, cancel := context.WithCancel(ctx)
	defer h.tasks.Wait()
	defer cancel()
	for {
		wait, err := h.pass(ctx)
		if err != nil {
			return err
		}
		h.waitForNextPass(ctx, changed, time.After(wait))
		if ctx.Err() != nil {
			return nil
		}
		h.drainResults()
	}
}

// waitForNextPass handles results until a pass has something to do. A pass looks at every row, so one
// for each result would make a round quadratic.
func (h *healthChecker) waitForNextPass(ctx context.Context, changed <-chan struct{}, due <-chan time.Time) {
	for {
		select {
		case <-ctx.Done():
		case <-changed:
		case <-due:
		case k := <-h.suspects:
			h.handleSuspect(k)
		case r := <-h.results:
			w, othersWait := h.watches[r.key], h.inFlight == maxProbes
			wasHealthy := w != nil && w.state.Healthy && !w.row.IsUnhealthy()
			h.handleResult(r)
			if wasHealthy && w.state.Healthy && !othersWait && !w.next.Before(h.roundStart.Add(h.cfg.Interval)) {
				continue
			}
		}
		return
	}
}

func (h *healthChecker) drainResults() {
	for {
		select {
		case r := <-h.results:
			h.handleResult(r)
		default:
			return
		}
	}
}

// pass syncs the watches with the state, starts the probes that are due, and proposes actions for
// the results so far. It returns the time until the next pass is due.
func (h *healthChecker) pass(ctx context.Context) (time.Duration, error) {
	now, v := time.Now(), h.views.View()
	h.syncWatches(v, now)
	if now.Sub(h.roundStart) >= h.cfg.Interval {
		h.roundStart = now
		h.round++
		h.pollSuccesses(ctx, v, now)
		h.startSideProbes(ctx, v, now)
	}

	releaseHeldFailures(h.watches, now)
	h.startProbes(ctx, v, now)

	clusterNow := h.cfg.Now()
	plan := planHealth(v, h.observations(), clusterNow, h.cfg.Jitter())
	if err := h.proposeAll(ctx, append(plan, h.planReach(v)...)); err != nil {
		return 0, err
	}

	if err := h.recordFirstRound(ctx); err != nil {
		return 0, err
	}
	if err := h.recordIgnoredChecks(ctx); err != nil {
		return 0, err
	}

	return h.nextWakeup(v, time.Now(), h.cfg.Now()), nil
}

// syncWatches starts watching new generations immediately and drops the watches of old ones.
func (h *healthChecker) syncWatches(v *fsm.State, now time.Time) {
	live := make(map[rowKey]bool, len(v.Containers))
	for _, row := range v.Containers {
		if row.Observed != fsm.Running || row.Desired != fsm.Running {
			continue
		}

		k := rowKeyOf(row)
		live[k] = true
		w := h.watches[k]
		if w == nil {
			w = &rowWatch{next: now, lacksDefaultPath: row.IsUnhealthy()} // the last leader saw no crash in it
			h.watches[k] = w
		}

		if n, _ := v.Node(row.Node); isDown(n.Status) != w.nodeDown {
			w.nodeDown, w.next = !w.nodeDown, now // check now whether its containers still respond
		}
		w.row = row
		isMarked := row.Silent != 0 || row.IsUnhealthy() || hasClosedPort(row)
		w.state.WasHealthy = w.state.WasHealthy || row.Status || isMarked
	}

	for k := range h.watches {
		if !live[k] {
			delete(h.watches, k)
		}
	}
}

// startProbes starts the probes that are due and the second opinions that a decision depends on.
func (h *healthChecker) startProbes(ctx context.Context, v *fsm.State, now time.Time) {
	for _, row := range h.probeOrder(v) {
		w := h.watches[rowKeyOf(row)]
		if w.busy || h.inFlight >= maxProbes {
			continue
		}

		sv, ok := v.Service(row.Service)
		mayAskOwner := w.state.NeedsOpinion && !w.state.Held && w.state.Owner == ownerNotAsked
		switch {
		case !ok:
		case mayAskOwner && failureConfirmed(row, sv, w.state, h.cfg.Now()) && !failsButAnswers(v, sv, row, w.state):
			h.spawn(v, w, func(row fsm.Container, sv fsm.Service) probeResult {
				return probeResult{key: rowKeyOf(row), owner: h.secondOpinion(ctx, v, row, sv), isOpinion: true}
			})
		case !now.Before(w.next):
			w.reprobe = false
			w.round = h.round
			w.last = now
			h.spawn(v, w, func(row fsm.Container, sv fsm.Service) probeResult {
				r := probeResult{key: rowKeyOf(row), began: h.cfg.Now()}
				r.err = h.checkHealth(ctx, v, row, sv)
				r.unreachable = h.checkReach(ctx, v, row, sv, r.err)
				return r
			})
		}
	}
}

// probeOrder returns the watched rows. If they cannot all be probed at once, the most overdue come
// first. Otherwise unresponsive containers would starve the rest.
func (h *healthChecker) probeOrder(v *fsm.State) []fsm.Container {
	rows := slices.DeleteFunc(slices.Clone(v.Containers), func(row fsm.Container) bool { return h.watches[rowKeyOf(row)] == nil })
	if len(rows) > maxProbes {
		slices.SortStableFunc(rows, func(a, b fsm.Container) int {
			return h.watches[rowKeyOf(a)].next.Compare(h.watches[rowKeyOf(b)].next)
		})
	}
	return rows
}

// spawn calls run in a goroutine. The row and its service are arguments, because a closure that captured
// them would allocate copies for every row in every pass.
func (h *healthChecker) spawn(v *fsm.State, w *rowWatch, run func(fsm.Container, fsm.Service) probeResult) {
	w.busy = true
	h.inFlight++
	row := w.row
	h.tasks.Go(func() {
		sv, _ := v.Service(row.Service)
		h.results <- run(row, sv)
	})
}

// secondOpinion asks the owning node to probe a row. The leader probes its own rows again itself.
func (h *healthChecker) secondOpinion(ctx context.Context, v *fsm.State, row fsm.Container, sv fsm.Service) ownerOpinion {
	var err error
	if row.Node == h.cfg.Node {
		err = ignoreMissingDefaultPath(h.checkHealth(ctx, v, row, sv))
	} else {
		err = h.probeFromOwner(ctx, row, sv)
	}
	switch {
	case err == nil:
		return ownerDisagrees
	case errors.Is(err, errProbeUnavailable):
		return ownerUnreachable
	}
	return ownerAgrees
}

func (h *healthChecker) handleResult(r probeResult) {
	h.inFlight--
	w := h.watches[r.key]
	if w == nil {
		return
	}

	w.busy = false
	if r.isOpinion {
		w.state.Owner = r.owner
		h.cfg.Logger.Info("received second opinion on failed health check", "service", r.key.service, "number", r.key.number,
			"owner", w.row.Node, "agrees", r.owner == ownerAgrees, "answered", r.owner != ownerUnreachable, "reason", w.state.Reason)
		return
	}

	now, next := time.Now(), h.roundStart.Add(h.cfg.Interval)
	v := h.views.View()
	sv, _ := v.Service(r.key.service)
	if r.err != nil && (h.overlapsPause(w.row, w.last) || waitsForNeighbor(v, w.row, r.err, h.cfg.Now())) {
		w.next = next
		return
	}
	if errors.Is(r.err, errProbeUnavailable) {
		h.handleProbeUnavailable(w, r.err, next)
		return
	}

	w.unavailable = false
	if h.skipRateLimited(v, w, sv, r.err, now) {
		return
	}

	var excused bool
	excused, r.err = h.interpretResult(v, w, sv, r, now)

	old := w.state
	starting := !old.WasHealthy && w.row.Since+startLimit(v, w.row) > h.cfg.Now()
	changed := w.recordProbe(r.err, now, next, starting, w.row.Node == h.cfg.Node)
	w.state.Excused = excused
	w.state.continueStreak(old, r.began, h.cfg.Now())

	h.scheduleNextProbe(w, sv, now, starting)
	if w.row.IsUnhealthy() {
		h.probeReplicasBy(v, w, next)
	}
	if w.state.WasHealthy && !w.state.Healthy && !w.state.Responded && !w.row.IsUnhealthy() {
		h.probeAllBy(next)
	}

	verdict := "healthy"
	if r.err != nil {
		verdict = "failing"
	}
	h.metrics.probes.WithLabelValues(verdict).Inc()

	if changed {
		h.cfg.Logger.Info("health check result changed", "service", r.key.service, "number", r.key.number,
			"owner", w.row.Node, "verdict", verdict, "reason", w.state.Reason)
	}

	if w.reprobe {
		w.next = now
	}
}

// interpretResult returns the result that counts for a probe, and whether a success is only assumed.
func (h *healthChecker) interpretResult(v *fsm.State, w *rowWatch, sv fsm.Service, r probeResult,
	now time.Time) (excused bool, err error) {
	w.noteDefaultPath(r.err)
	mayBeAnother := w.row.Node == h.cfg.Node && h.cfg.Reconciled != nil && !h.cfg.Reconciled()
	if r.err != nil || !mayBeAnother { // its success would make every later 404 of this build a failure
		r.err = h.defaultPaths.interpret(sv, w.row, r.err)
	}

	err = h.ignoreBrokenCheck(w, sv, r.err)
	err = h.excuseOverload(v, w, sv, err, now)
	if isRateLimited(err) && healsGently(v, sv, w.row) {
		err = nil // a new container may share its limit with the others, and has shown that it is up
	}

	err = cmp.Or(err, r.unreachable)
	return err == nil && (r.err != nil || w.nodeDown), err
}

// handleSuspect makes a row due for a probe, at most once per fastProbeInterval.
func (h *healthChecker) handleSuspect(k rowKey) {
	w := h.watches[k]
	if w == nil {
		return
	}
	w.reprobe = w.busy
	if soon := w.last.Add(fastProbeInterval); soon.Before(w.next) {
		w.next = soon
	}
}

func (h *healthChecker) observations() map[rowKey]probeState {
	out := make(map[rowKey]probeState, len(h.watches))
	for k, w := range h.watches {
		o := w.state
		o.Serving = w.serving.latest()
		o.OnLoopback = w.loopback.latest()
		out[k] = o
	}
	return out
}

// nextWakeup returns the time until a probe is due, a hold or backoff expires, or the next round
// starts.
func (h *healthChecker) nextWakeup(v *fsm.State, now time.Time, clusterNow int64) time.Duration {
	next := h.roundStart.Add(h.cfg.Interval)
	soonest := func(t time.Time) {
		if t.Before(next) {
			next = t
		}
	}

	for _, w := range h.watches {
		if !w.busy && h.inFlight < maxProbes {
			soonest(w.next)
		}
		if w.state.Held {
			soonest(w.heldUntil)
		}
	}

	for _, row := range v.Containers {
		if row.RetryAt > clusterNow {
			soonest(now.Add(time.Duration(row.RetryAt-clusterNow) * time.Millisecond))
		}
	}

	return max(0, next.Sub(now))
}

// recordFirstRound commits an event, once per term, when the leader has probed every running
// container. Until then the health in the state comes from the previous leader. Nothing is written
// before the cluster exists, because the cluster ID must be the first entry in the log.
func (h *healthChecker) recordFirstRound(ctx context.Context) error {
	if h.firstRoundRecorded || h.views.View().ClusterID == "" {
		return nil
	}
	for _, w := range h.watches {
		if !w.state.Probed && w.rateLimit.delay == 0 {
			return nil
		}
	}
	note := fsm.Note{
		ID: fmt.Sprintf("polled-%s-%d", h.cfg.Node, h.leaderTerm.startIndex), What: "polled", Node: h.cfg.Node,
		Reason: "the new leader has checked the health of " + containerCount(len(h.watches)),
	}
	resolved, err := h.propose(ctx, Action{note, "first round"})
	h.firstRoundRecorded = resolved
	return err
}
