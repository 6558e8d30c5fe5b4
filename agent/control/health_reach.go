package control

import (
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

// A health check may pass although visitors cannot be served: a command asks localhost, and gunicorn opens
// its port before it loads the application. So a new container must also be as reachable as the last good build.

// reachProbeWindow is how long after its first passed check a container may be probed for its reach.
const reachProbeWindow = time.Minute

// wantedReach returns what a container of a revision should do before it gets requests.
func wantedReach(r fsm.Revision) fsm.Reach {
	s := r.Spec
	if s.RunOnce || s.Ready != nil || s.HasScope(appspec.ScopeReplica) { // a standby may keep its port closed
		return 0
	}
	if !s.Public() && len(s.Ports) == 0 && s.HealthType() != appspec.HealthTCP {
		return 0
	}

	if marksOf(r).GuessedCheck && s.Protocol != appspec.TCP {
		return fsm.ReachHTTP
	}
	return fsm.ReachPort
}

// checkedReach returns what passing the health check of a spec shows.
func checkedReach(s appspec.Spec) fsm.Reach {
	switch {
	case checksOnOwner(s), s.HealthType() == appspec.HealthNone:
		return 0
	case s.HealthType() == appspec.HealthTCP:
		return fsm.ReachPort
	}
	return fsm.ReachHTTP
}

func knownReach(sv fsm.Service, r fsm.Revision) fsm.Reach {
	return max(checkedReach(r.Spec), sv.ReachOf(r.Build))
}

// requiredReach returns what a row has yet to show beyond its health check, or 0. seen is how reachable
// another of its service has just been.
func requiredReach(v *fsm.State, sv fsm.Service, row fsm.Container, seen fsm.Reach, now int64) fsm.Reach {
	hasServed := row.Status || row.WasHealthy || health.HasFailedCheck(row)
	if hasServed || v.AtLevel() < fsm.ResilienceLevel {
		return 0
	}

	good, ok := sv.LastGood()
	own := sv.RevisionOf(row)
	if sv.BuildWasGood(row.Build) {
		good, ok = own, true
	}

	required := min(wantedReach(own), max(knownReach(sv, good), seen))
	if !ok || required <= checkedReach(own.Spec) {
		return 0
	}

	// A good build may always have needed longer than its start timeout to open its port.
	if sv.BuildWasGood(row.Build) && now-row.Since >= health.StartTimeout(sv, row).Milliseconds() {
		return 0
	}
	return required
}

// checkReach returns an error if a new container, whose health check had the given result, is not reachable.
func (h *healthChecker) checkReach(ctx context.Context, v *fsm.State, row fsm.Container, sv fsm.Service,
	result error, serving *servingReach) error {
	most := requiredReach(v, sv, row, fsm.ReachHTTP, h.cfg.Now())
	if most == 0 {
		return nil
	}

	s := sv.SpecOf(row)
	if result != nil && !health.HasOptionalCommand(s) { // the failure of an optional command may be ignored
		return nil
	}

	required := requiredReach(v, sv, row, 0, h.cfg.Now())
	if required < most {
		serving.once.Do(func() { serving.reach = h.probeServingRow(ctx, v, sv) })
		required = requiredReach(v, sv, row, serving.reach, h.cfg.Now())
	}
	if required == 0 {
		return nil
	}

	err := h.prober.Reach(ctx, h.pageTarget(ctx, v, row), required)
	if err == nil {
		return nil
	}

	return fmt.Errorf("container_port %d does not answer: %w", s.ContainerPort, err)
}

// servingReach keeps the result of probeServingRow for the checks of one new container.
type servingReach struct {
	once  sync.Once
	reach fsm.Reach
}

// probeServingRow returns ReachHTTP if a service has visitors, and a container that serves them answers the probe
// that a new one would get. Visitors alone do not show that, because some servers ignore unknown paths.
func (h *healthChecker) probeServingRow(ctx context.Context, v *fsm.State, sv fsm.Service) fsm.Reach {
	rows := v.Rotation(sv.Name)
	i := slices.IndexFunc(rows, fsm.Container.PassesCheck)
	if i < 0 || !h.visitsOf(ctx, v, sv.Name).responded {
		return 0
	}

	target := h.pageTarget(ctx, v, rows[i])
	if _, err := h.prober.Page(ctx, target, probe.UnknownPath, probe.ServingTimeout); err != nil {
		return 0
	}
	return fsm.ReachHTTP
}

// startReachProbe finds out how reachable a healthy row is, unless that is known of its build. The intervals
// grow with its age, because it may never be.
func (h *healthChecker) startReachProbe(ctx context.Context, v *fsm.State, w *rowWatch, now time.Time) {
	if now.Before(w.reach.next) || v.AtLevel() < fsm.ResilienceLevel {
		return
	}

	sv, _ := v.Service(w.row.Service)
	revision := sv.RevisionOf(w.row)
	if knownReach(sv, revision) >= wantedReach(revision) {
		return
	}

	row := w.row
	age := time.Duration(h.cfg.Now()-w.history.StreakSince) * time.Millisecond
	w.reach.startIfDue(&h.tasks, now, age/4, func() fsm.Reach { return h.findReach(ctx, v, row) })
}

// findReach returns how reachable a healthy row is, or 0 if there is nothing new. It prefers what costs the
// application nothing, and requests a page only under a stated name: Django mails an error for any other.
func (h *healthChecker) findReach(ctx context.Context, v *fsm.State, row fsm.Container) fsm.Reach {
	sv, _ := v.Service(row.Service)
	revision := sv.RevisionOf(row)
	wanted := wantedReach(revision)

	mayProbe := hasJustStarted(sv, row, h.cfg.Now())
	if mayProbe && wanted == fsm.ReachHTTP && statedHost(revision.Spec) != "" {
		if h.prober.Reach(ctx, h.pageTarget(ctx, v, row), wanted) == nil {
			return wanted
		}
	}

	if knownReach(sv, revision) >= fsm.ReachPort {
		return 0
	}
	if h.isSeenListening(ctx, v, row, revision.Spec) {
		return fsm.ReachPort
	}
	if mayProbe && h.prober.OpenPort(ctx, h.cfg.DialAddr(v, row)) == nil {
		return fsm.ReachPort
	}
	return 0
}

// hasJustStarted goes by the row, so that a new leader does not begin again. Since alone would not do, because it
// also restarts when an old container recovers.
func hasJustStarted(sv fsm.Service, row fsm.Container, now int64) bool {
	launched := max(row.Began, row.Restarts.At)
	passed := min(row.Since, launched+(launchLimit+health.StartTimeout(sv, row)).Milliseconds())
	return now-passed < reachProbeWindow.Milliseconds()
}

// planReach records one new result of startReachProbe. Its commit causes the next pass.
func (h *healthChecker) planReach(v *fsm.State) []Action {
	for _, w := range h.watches {
		reach := w.reach.latest()
		if reach == 0 {
			continue
		}

		if sv, _ := v.Service(w.row.Service); reach > sv.ReachOf(w.row.Build) {
			return []Action{{fsm.RecordReach{Row: w.row.Row(), Reach: reach}, "its port answers"}}
		}
	}
	return nil
}
