package control

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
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
	passedBuilds       map[serviceKey]health.PassedBuilds
	successes          successPoller
	origins            originCache
}

// probeResult is the result of a probe or, if isOpinion is set, the owning node's second opinion.
type probeResult struct {
	key         rowKey
	err         error
	owner       health.Opinion
	isOpinion   bool
	began       int64 // cluster time, ms
	unreachable error // see checkReach
	awaitedPort int   // see findAwaitedPort
}

func newHealthChecker(t *leaderTerm) *healthChecker {
	return &healthChecker{leaderTerm: t, watches: map[rowKey]*rowWatch{}, results: make(chan probeResult, maxProbes),
		passedBuilds: map[serviceKey]health.PassedBuilds{}}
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
			wasHealthy := w != nil && w.history.Passes() && !health.HasFailedCheck(w.row)
			h.handleResult(r)
			if wasHealthy && w.history.Passes() && !othersWait && !w.next.Before(h.roundStart.Add(h.cfg.Interval)) {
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
		h.pollSuccesses(ctx, v)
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

// startProbes starts the probes that are due and the second opinions that a decision depends on.
func (h *healthChecker) startProbes(ctx context.Context, v *fsm.State, now time.Time) {
	for _, row := range h.probeOrder(v) {
		w := h.watches[rowKeyOf(row)]
		if w.busy || h.inFlight >= maxProbes {
			continue
		}

		sv, ok := v.Service(row.Service)
		switch {
		case !ok:
			continue
		case h.awaitsOpinion(v, sv, w):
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
				r.unreachable = h.checkReach(ctx, v, row, sv, r.err, &w.servingReach)
				r.awaitedPort = h.findAwaitedPort(ctx, v, row, sv, r.err)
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

// handleResult adds the result of a probe to its row's history, and schedules the next one. The next pass plans
// what follows from it.
func (h *healthChecker) handleResult(r probeResult) {
	h.inFlight--
	w := h.watches[r.key]
	if w == nil {
		return
	}

	w.busy = false
	if r.isOpinion {
		h.recordOpinion(w, r.owner)
		return
	}

	now, before := time.Now(), w.history
	check := h.describeCheck(h.views.View(), w, r)
	verdict := h.recordCheck(w, check, now)

	h.reportCheck(w, check, verdict, before)
	h.scheduleAfterCheck(w, check, verdict, before, now)
}

// describeCheck collects what the classification of a probe's result depends on.
func (h *healthChecker) describeCheck(v *fsm.State, w *rowWatch, r probeResult) health.Check {
	sv, _ := v.Service(w.row.Service)
	isLocal := w.row.Node == h.cfg.Node

	return health.Check{
		View: v, Service: sv, Row: w.row,
		Result: probe.ResultOf(r.err), Unreachable: r.unreachable, Began: r.began, Ended: h.cfg.Now(),
		AwaitedPort:        r.awaitedPort,
		IsLocal:            isLocal,
		IsGuessed:          marksOf(sv.RevisionOf(w.row)).GuessedCheck,
		AddressMayBeReused: isLocal && h.cfg.Reconciled != nil && !h.cfg.Reconciled(),
		LastServed:         max(w.lastServed, h.successes.lastSuccess(w.row)), // a busy node may miss a poll
		IsStuck:            w.stuck.latest(),
	}
}

// recordCheck classifies a check, and adds it to the row's history.
func (h *healthChecker) recordCheck(w *rowWatch, check health.Check, now time.Time) health.Verdict {
	service := serviceKey{check.Service.Name, check.Service.Added}
	builds := h.passedBuilds[service]
	verdict := w.history.Record(check, &builds)
	if verdict == health.Unknown {
		return verdict
	}

	h.passedBuilds[service] = builds
	w.lastServed = check.LastServed
	w.lastFailure = cmp.Or(check.Result.Reason, w.lastFailure)
	if w.history.FirstTimeout == 0 {
		w.stuck = sideProbe[bool]{}
	}
	w.holdFailure(now)
	return verdict
}

// reportCheck counts a check, and logs it if it differs from the one before.
func (h *healthChecker) reportCheck(w *rowWatch, check health.Check, verdict health.Verdict, before health.History) {
	wasUnavailable := w.unavailable
	w.unavailable = check.Result.Outcome == health.NotRun && !check.OverlapsPause()
	if w.unavailable {
		h.metrics.probes.WithLabelValues("unasked").Inc()
	}
	if w.unavailable && !wasUnavailable {
		h.cfg.Logger.Warn("failed to run health check", "service", w.row.Service, "number", w.row.Number,
			"owner", w.row.Node, "reason", check.Result.Reason)
	}
	if verdict == health.Unknown {
		return
	}

	label := "healthy"
	if w.history.Fails() {
		label = "failing"
	}
	h.metrics.probes.WithLabelValues(label).Inc()

	if before.WasHealthy && before.Fails() != w.history.Fails() {
		h.cfg.Logger.Info("health check result changed", "service", w.row.Service, "number", w.row.Number,
			"owner", w.row.Node, "verdict", label, "reason", w.history.Reason)
	}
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

func (h *healthChecker) observations() map[rowKey]health.History {
	out := make(map[rowKey]health.History, len(h.watches))
	for k, w := range h.watches {
		out[k] = w.observation()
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
		if w.history.Doubt.Held {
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
		if w.history.Verdict == health.Unknown && w.rateLimit.delay == 0 {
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

// rowKey identifies one generation of a row.
type rowKey struct {
	service    string
	number     int
	generation uint64
}

func rowKeyOf(c fsm.Container) rowKey { return rowKey{c.Service, c.Number, c.Generation} }

type serviceKey struct {
	service string
	added   int64 // distinguishes services that had the same name
}

// rowWatch tracks the health checks of one generation.
type rowWatch struct {
	row      fsm.Container
	nodeDown bool
	history  health.History

	next        time.Time // when the next probe is due
	last        time.Time // when the last probe started
	busy        bool      // a probe or second opinion is in flight
	reprobe     bool      // it was suspected while busy
	unavailable bool      // the last probe could not be run
	rateLimit   rateLimit

	round       uint64    // of the probe in flight
	resultRound uint64    // of the latest result
	heldUntil   time.Time // when the hold on its failure expires

	lastServed      int64  // when (ms) a request is last known to have succeeded
	lastFailure     string // the reason, even if it was excused
	ignoredRecorded bool

	serving  sideProbe[health.Serving]
	stuck    sideProbe[bool]
	loopback sideProbe[bool]
	reach    sideProbe[fsm.Reach]

	servingReach servingReach
}

// observation returns the history of the checks, with the results of the side probes.
func (w *rowWatch) observation() health.History {
	h := w.history
	h.Serving = w.serving.latest()
	h.OnLoopback = w.loopback.latest()
	return h
}

// followerLag allows for a row's node, which runs its health command, to learn of a change to that check.
const followerLag = time.Second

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
			w = &rowWatch{row: row, next: now, history: health.NewHistory(row)}
			h.watches[k] = w
		}

		if n, _ := v.Node(row.Node); isDown(n.Status) != w.nodeDown {
			w.nodeDown, w.next = !w.nodeDown, now // check now whether its containers still respond
		}
		if row.PassedChecksOf != w.row.PassedChecksOf && row.UnpassedCheck() != "" {
			w.history.NoteChangedCheck(h.cfg.Now() + followerLag.Milliseconds())
			w.next = now.Add(followerLag)
		}
		w.row = row
		w.history.NoteRow(row)
	}

	for k := range h.watches {
		if !live[k] {
			delete(h.watches, k)
		}
	}
}

// slowProbeInterval is the longest time between the checks of a container that starts, or serves while unhealthy.
const slowProbeInterval = 5 * time.Second

// scheduleAfterCheck sets when a row is checked next, and the others whose results would explain its failure.
func (h *healthChecker) scheduleAfterCheck(w *rowWatch, check health.Check, verdict health.Verdict,
	before health.History, now time.Time) {
	nextRound := h.roundStart.Add(h.cfg.Interval)
	w.next = nextRound
	if check.Result.Outcome == health.NotRun {
		return
	}

	h.slowAfterRateLimit(w, check.Service, check.Result, now)
	if verdict == health.Unknown {
		return
	}

	w.next = nextRound
	starting := !before.WasHealthy && w.row.Since+startLimit(check.View, w.row) > check.Ended
	h.scheduleNextProbe(w, check.Service, now, starting)

	gotNoResponse := w.history.WasHealthy && w.history.Fails() && !w.history.Responded()
	if health.HasFailedCheck(w.row) {
		h.probeReplicasBy(check.View, w, nextRound)
	} else if gotNoResponse {
		h.probeAllBy(nextRound)
	}

	if w.reprobe {
		w.next = now
	}
}

// scheduleNextProbe sets the time of a row's next probe if that is not the next round. The spec's
// interval applies only to healthy containers. New, unresponsive and out-of-rotation containers are
// probed every round, so that limits counted in rounds do not depend on the interval.
func (h *healthChecker) scheduleNextProbe(w *rowWatch, sv fsm.Service, now time.Time, starting bool) {
	s := sv.SpecOf(w.row)
	age := time.Duration(h.cfg.Now()-w.row.Since) * time.Millisecond
	interval := max(time.Duration(s.Health.Interval), h.cfg.Interval)
	if starting && w.history.Fails() {
		w.next = now.Add(max(startProbeDelay(s, w.history, age, interval), w.rateLimit.delayAt(now)))
		return
	}

	state := w.row.Health()
	failsCheck := state == fsm.RowFailingCheck
	switch {
	case starting, !w.row.Status, state == fsm.RowUnresponsive, failsCheck && w.history.Passes():
		return
	case failsCheck && w.history.Verdict == health.Timeout: // each check that is abandoned may block a worker
		interval = max(interval, slowProbeInterval)
	case w.history.Verdict == health.Timeout, age < sv.Spec.SteadyFor():
		return
	case w.row.UnpassedCheck() == fsm.CauseCheckPending: // a command may be waiting for the result
		interval = min(interval, slowProbeInterval)
	case w.history.Passes():
		interval = max(interval, w.rateLimit.delayAt(now))
	case w.history.Failures == s.Health.Failures: // the next check shows whether it fails alone
		return
	case failsCheck:
		interval = min(interval, slowProbeInterval)
	}
	w.next = w.next.Add(max(0, interval-h.cfg.Interval))
}

// startProbeDelay returns the least time between the checks of a starting container. It grows with its age,
// so that a start is noticed at most a small part of its duration late.
func startProbeDelay(s appspec.Spec, o health.History, age, interval time.Duration) time.Duration {
	if checksOnOwner(s) { // a command competes with the start for the CPU
		return min(max(fastCommandInterval, age/20), slowProbeInterval)
	}

	shortest := min(fastProbeInterval, firstProbeInterval+time.Duration(o.Failures-1)*time.Millisecond)
	delay := max(shortest, min(age/20, interval, slowProbeInterval))
	if o.Responded() { // the application does work for each check, and may count it against a rate limit
		delay = max(delay, min(age/4, time.Second))
	}
	return delay
}

// probeReplicasBy makes the replicas of an unhealthy row due by next if their status differs from its last result.
// That shows whether it fails alone, and ends a shared failure for all of them together.
func (h *healthChecker) probeReplicasBy(v *fsm.State, w *rowWatch, next time.Time) {
	for _, row := range v.Rows(w.row.Service) {
		other := h.watches[rowKeyOf(row)]
		if other == nil || other.rateLimit.isExceeded || !other.next.After(next) {
			continue
		}
		if row.IsHealthy() != w.history.Passes() {
			other.next = next
		}
	}
}

// probeAllBy makes every row due by next. It is called when one row does not respond, because the
// results of the others show whether the container or the leader is at fault.
func (h *healthChecker) probeAllBy(next time.Time) {
	for _, w := range h.watches {
		if w.next.After(next) && !w.rateLimit.isExceeded {
			w.next = next
		}
	}
}

// An application's rate limiter may count the health checks. Its 429 then says nothing about the container.

const (
	minRateLimitDelay = 2 * time.Second
	maxRateLimitDelay = 30 * time.Second
	// rateLimitMemory is how long checks stay slow after a 429, so that they do not use up the next window too.
	rateLimitMemory = time.Hour
)

// rateLimit slows the checks of a container that has responded with 429.
type rateLimit struct {
	delay      time.Duration
	until      time.Time
	isExceeded bool // by the last check
}

func (l rateLimit) delayAt(now time.Time) time.Duration {
	if now.After(l.until) {
		return 0
	}
	return l.delay
}

func isRateLimited(err error) bool { return probe.ResultOf(err).Code == health.CauseRateLimited }

// slowAfterRateLimit delays a row's next checks if the result is a 429.
func (h *healthChecker) slowAfterRateLimit(w *rowWatch, sv fsm.Service, result health.Result, now time.Time) {
	limit := &w.rateLimit
	limit.isExceeded = result.Code == health.CauseRateLimited
	if !limit.isExceeded {
		return
	}

	if limit.delayAt(now) == 0 {
		h.cfg.Logger.Warn("slowing health checks after a 429; exempt health.path from the application's rate limit",
			"service", w.row.Service, "number", w.row.Number)
	}
	limit.delay = min(max(2*limit.delayAt(now), minRateLimitDelay), maxRateLimitDelay)
	limit.until = now.Add(rateLimitMemory)

	w.next = now.Add(max(limit.delay, time.Duration(sv.SpecOf(w.row).Health.Interval)))
}
