package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// readinessChecker is the loop that runs readiness checks, rollout checks and the checks that are on
// trial, and records their results. A single goroutine owns the watches.
type readinessChecker struct {
	*leaderTerm
	watches  map[checkKey]*checkWatch
	results  chan checkResult
	inFlight int
	tasks    sync.WaitGroup
}

// checkKey identifies one check of one container. created tells apart rows that had the same number.
type checkKey struct {
	rowKey
	created uint64
	check   Check
}

func checkKeyOf(row fsm.Container, check Check) checkKey {
	return checkKey{rowKeyOf(row), row.Created, check}
}

type checkWatch struct {
	checkState
	revision uint64 // with probe, what the state describes
	probe    *appspec.Probe
	next     time.Time // when the next probe is due
	busy     bool
}

type checkResult struct {
	watch     *checkWatch
	row       fsm.Container
	startedAt int64 // cluster time, ms
	err       error
}

func newReadinessChecker(t *leaderTerm) *readinessChecker {
	return &readinessChecker{leaderTerm: t, results: make(chan checkResult, maxProbes)}
}

func (r *readinessChecker) run(ctx context.Context) error {
	changed, unsubscribe := r.views.Subscribe()
	defer unsubscribe()

	// Probes never block on results, which has a slot for each of them.
	ctx, cancel := context.WithCancel(ctx)
	defer r.tasks.Wait()
	defer cancel()

	for {
		v := r.views.View()
		next := r.startProbes(ctx, v, time.Now())
		seen := r.observations()
		if err := r.proposeAll(ctx, append(planReadiness(v, seen), planTrials(v, seen)...)); err != nil {
			return err
		}

		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-time.After(time.Until(next)):
		case result := <-r.results:
			r.handleResult(result)
		}

		for len(r.results) > 0 {
			r.handleResult(<-r.results)
		}
	}
}

// startProbes syncs the watches with the state and starts the probes that are due. It returns when
// the next one is due.
func (r *readinessChecker) startProbes(ctx context.Context, v *fsm.State, now time.Time) time.Time {
	next, previous := now.Add(r.cfg.Interval), r.watches
	r.watches = map[checkKey]*checkWatch{}
	for _, c := range slices.AppendSeq(checksInForce(v), trialChecks(v)) {
		spec, k := c.service.SpecOf(c.row), checkKeyOf(c.row, c.check)
		revision, probe := c.service.RevisionOf(c.row).Number, c.check.of(spec)
		w := previous[k]
		if w == nil || w.revision != revision || probe.IsNewComparedTo(w.probe) {
			w = &checkWatch{revision: revision, probe: probe, next: now}
		}
		r.watches[k] = w

		if w.busy || r.inFlight >= maxProbes {
			continue
		}

		if !now.Before(w.next) {
			w.busy, w.next = true, now.Add(r.checkInterval(spec, c.check))
			r.inFlight++
			startedAt := r.cfg.Now()
			r.tasks.Go(func() { r.results <- checkResult{w, c.row, startedAt, r.runRowCheck(ctx, v, c)} })
		} else if w.next.Before(next) {
			next = w.next
		}
	}

	return next
}

func checksInForce(v *fsm.State) (checks []rowCheck) {
	for sv, row := range checkedRows(v) {
		for _, check := range [...]Check{readinessCheck, rolloutCheck} {
			if check.of(sv.SpecOf(row)) != nil {
				checks = append(checks, rowCheck{sv, row, check})
			}
		}
	}
	return checks
}

// checkInterval returns the time between probes. Only commands are costly enough to follow
// health.interval, and not while a revision waits for them.
func (r *readinessChecker) checkInterval(s appspec.Spec, check Check) time.Duration {
	if (check == readinessCheck || check == rolloutCheck) && len(check.of(s).Command) > 0 {
		return max(r.cfg.Interval, time.Duration(s.Health.Interval))
	}
	return r.cfg.Interval
}

func (r *readinessChecker) handleResult(result checkResult) {
	r.inFlight--
	result.watch.busy = false
	v := r.views.View()
	waits := health.WaitsForNeighbor(v, result.row, probe.ResultOf(result.err), r.cfg.Now())
	excused := result.err != nil && (waits || v.PausedSince(result.row, result.startedAt))
	if !excused {
		result.watch.record(result.err)
	}
}

func (r *readinessChecker) observations() map[checkKey]checkState {
	out := make(map[checkKey]checkState, len(r.watches))
	for k, w := range r.watches {
		out[k] = w.checkState
	}
	return out
}

// Check names a probe other than the health check, by its key in the spec.
type Check string

const (
	readinessCheck Check = "ready"
	rolloutCheck   Check = "rollout.check"
)

// These checks take health.timeout, within limits. A timeout says little about readiness, so the
// lower limits are generous.
const (
	minCheckTimeout        = 2 * time.Second
	minCommandCheckTimeout = 5 * time.Second
	maxCheckTimeout        = 30 * time.Second
)

// of returns the check's probe in a spec, or nil.
func (k Check) of(s appspec.Spec) *appspec.Probe {
	switch k {
	case readinessCheck, newReadinessCheck:
		return s.Ready
	case rolloutCheck:
		return s.Rollout.Check
	}
	return nil
}

func checkTimeout(s appspec.Spec, p *appspec.Probe) time.Duration {
	least := minCheckTimeout
	if len(p.Command) > 0 {
		least = minCommandCheckTimeout
	}
	return min(max(time.Duration(s.Health.Timeout), least), maxCheckTimeout)
}

// RunCheck runs a check of a row on this node on behalf of the leader. It returns nil if the check
// passes and a *probe.Unhealthy if it fails. Any other error means that the result is unknown.
func (c *Control) RunCheck(ctx context.Context, row fsm.Container, check Check) error {
	v := c.views.View()
	sv, ok := v.Service(row.Service)
	if !ok {
		return fsm.ErrNoSuchService
	}
	if check == loopbackCheck {
		return c.checkLoopback(ctx, row, sv.SpecOf(row))
	}
	if check == listeningCheck {
		return c.checkListening(ctx, row, sv.SpecOf(row))
	}
	if port, ok := check.port(); ok {
		return c.checkPort(ctx, row, port)
	}
	if check == ConnectCheck {
		return c.prober.OpenPort(ctx, c.cfg.DialAddr(v, row))
	}
	if isNew := check == newHealthCheck || check == newReadinessCheck; isNew && sv.RevisionOf(row).Trial == nil {
		return fmt.Errorf("%w: service %s has no %q on this node yet", errProbeUnavailable, row.Service, check)
	}
	return c.runRowCheck(ctx, v, rowCheck{sv, row, check})
}

// rowCheck is one check of one row.
type rowCheck struct {
	service fsm.Service
	row     fsm.Container
	check   Check
}

func (c *Control) runRowCheck(ctx context.Context, v *fsm.State, r rowCheck) error {
	revision := r.service.RevisionOf(r.row)
	spec := revision.Spec
	switch {
	case r.check == newHealthCheck:
		return c.runHealthTrial(ctx, v, r.row, r.service)
	case r.check == rolloutCheck:
		spec = r.service.SpecOf(r.row)
	case r.check == readinessCheck && revision.AwaitsReadyTrial(): // even if the row has the new health check
		spec.Ready, spec.Health = revision.Trial.Ready, revision.Trial.Health
	}
	return c.runCheck(ctx, v, r.row, spec, r.check)
}

// runCheck runs a check of a row once. s is the spec of the row's build. Commands, and ports other
// than the published one, are left to the row's node.
func (c *Control) runCheck(ctx context.Context, v *fsm.State, row fsm.Container, s appspec.Spec, check Check) error {
	p := check.of(s)
	if p == nil {
		return fmt.Errorf("%w: service %s has no %q on this node yet", errProbeUnavailable, row.Service, check)
	}

	timeout, port := checkTimeout(s, p), cmp.Or(p.Port, s.HealthPort())
	if row.Node != c.cfg.Node && (len(p.Command) > 0 || port != s.ContainerPort) {
		ctx, cancel := context.WithTimeout(ctx, timeout+commandMargin)
		defer cancel()
		return c.cfg.CheckFrom(ctx, row, check)
	}

	if len(p.Command) > 0 {
		return c.runCheckCommand(ctx, row, check, p.Command, timeout)
	}

	s.Health = appspec.Health{Type: appspec.HealthHTTP, Path: p.Path, Host: s.Health.Host, Port: port}
	if p.Path == "" {
		s.Health.Type = appspec.HealthTCP
	}

	return c.probePort(ctx, v, row, s, timeout)
}

func (c *Control) runCheckCommand(ctx context.Context, row fsm.Container, check Check, command []string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	result, err := c.cfg.Exec(ctx, row, command)
	if err != nil {
		return fmt.Errorf("%w: %w", errProbeUnavailable, err)
	}
	return unlessCanceled(ctx, result.failure(string(check)+".command", timeout))
}

// probePort runs the network health check of s. Only the declared port is published, so for any
// other port the row must be on this node.
func (c *Control) probePort(ctx context.Context, v *fsm.State, row fsm.Container, s appspec.Spec, timeout time.Duration) error {
	if s.HealthPort() == s.ContainerPort {
		return c.probeAddr(ctx, v, row, c.cfg.DialAddr(v, row), s, timeout)
	}
	host, _, err := net.SplitHostPort(row.LocalAddr)
	if err != nil {
		return &probe.Unhealthy{Reason: fmt.Sprintf("its node cannot reach port %d, as with rootless Docker: "+
			"check container_port or use a command", s.HealthPort())}
	}
	s.Health.Type, s.Protocol = s.HealthType(), "" // protocol describes only the declared port
	return c.probeAddr(ctx, v, row, net.JoinHostPort(host, strconv.Itoa(s.HealthPort())), s, timeout)
}

// probeAddr probes a row at addr, and hides the secrets of its service in the result.
func (c *Control) probeAddr(ctx context.Context, v *fsm.State, row fsm.Container, addr string, s appspec.Spec, timeout time.Duration) error {
	err := c.prober.Check(ctx, addr, s, timeout)
	if unhealthy, ok := errors.AsType[*probe.Unhealthy](err); ok && unhealthy.QuotesResponse {
		sv, _ := v.Service(row.Service)
		unhealthy.Reason = strings.Join(strings.Fields(sv.RedactSecrets(unhealthy.Reason, c.cfg.Unseal)), " ")
	}
	return unlessCanceled(ctx, err)
}

// isCheckFailure reports whether a check ran and failed, and whether that was a timeout.
func isCheckFailure(err error) (failed, timedOut bool) {
	var unhealthy *probe.Unhealthy
	failed = errors.As(err, &unhealthy)
	return failed, failed && unhealthy.Silent
}
