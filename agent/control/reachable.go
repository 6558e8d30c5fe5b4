package control

import (
	"context"
	"fmt"
	"time"

	"orch/agent/internal/health"
	"orch/fsm"
)

// A health check may pass although visitors cannot be served: a command asks localhost, and gunicorn opens
// its port before it loads the application. So a new container must also be as reachable as the last good build.

// firstResponseTimeout is long, because an abandoned request stays in the queue of a server that is loading.
const firstResponseTimeout = 15 * time.Second

// wantedReach returns what a container of a revision should do before it gets requests.
func wantedReach(r fsm.Revision) fsm.Reach {
	s := r.Spec
	if s.RunOnce || s.Ready != nil || s.HasScope(fsm.ScopeReplica) { // a standby may keep its port closed
		return 0
	}
	if !s.Public() && len(s.Ports) == 0 && s.HealthType() != fsm.HealthTCP {
		return 0
	}

	if marksOf(r).GuessedCheck && s.Protocol != fsm.TCP {
		return fsm.ReachHTTP
	}
	return fsm.ReachPort
}

// checkedReach returns what passing the health check of a spec shows.
func checkedReach(s fsm.Spec) fsm.Reach {
	switch {
	case checksOnOwner(s), s.HealthType() == fsm.HealthNone:
		return 0
	case s.HealthType() == fsm.HealthTCP:
		return fsm.ReachPort
	}
	return fsm.ReachHTTP
}

func knownReach(sv fsm.Service, r fsm.Revision) fsm.Reach {
	return max(checkedReach(r.Spec), sv.ReachOf(r.Build))
}

// requiredReach returns what a row has yet to show beyond its health check, or 0.
func requiredReach(v *fsm.State, sv fsm.Service, row fsm.Container, now int64) fsm.Reach {
	hasServed := row.Status || row.WasHealthy || health.HasFailedCheck(row)
	if hasServed || v.AtLevel() < fsm.ResilienceLevel {
		return 0
	}

	good, ok := sv.LastGood()
	own := sv.RevisionOf(row)
	if sv.BuildWasGood(row.Build) {
		good, ok = own, true
	}

	required := min(wantedReach(own), knownReach(sv, good))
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
func (c *Control) checkReach(ctx context.Context, v *fsm.State, row fsm.Container, sv fsm.Service, result error) error {
	required := requiredReach(v, sv, row, c.cfg.Now())
	if required == 0 {
		return nil
	}

	s := sv.SpecOf(row)
	if result != nil && !health.HasOptionalCommand(s) { // the failure of an optional command may be ignored
		return nil
	}

	err := c.prober.probeReach(ctx, c.cfg.DialAddr(v, row), s, required)
	if err == nil {
		return nil
	}

	return fmt.Errorf("container_port %d does not answer: %w", s.ContainerPort, err)
}

func (p *prober) probeReach(ctx context.Context, addr string, s fsm.Spec, reach fsm.Reach) error {
	if reach == fsm.ReachPort {
		return p.probeOpenPort(ctx, addr)
	}
	_, err := p.probePage(ctx, addr, s, unknownPath, firstResponseTimeout)
	return err
}

// startReachProbe finds out how reachable a healthy row is, unless that is known of its build. The intervals
// grow with its age, because it may never be.
func (h *healthChecker) startReachProbe(ctx context.Context, v *fsm.State, w *rowWatch, now time.Time) {
	if now.Before(w.reach.next) || v.AtLevel() < fsm.ResilienceLevel {
		return
	}

	sv, _ := v.Service(w.row.Service)
	revision := sv.RevisionOf(w.row)
	wanted := wantedReach(revision)
	if knownReach(sv, revision) >= wanted {
		return
	}

	addr, s := h.cfg.DialAddr(v, w.row), revision.Spec
	age := time.Duration(h.cfg.Now()-w.history.StreakSince) * time.Millisecond
	w.reach.startIfDue(&h.tasks, now, age/4, func() fsm.Reach {
		reach := wanted
		for reach > 0 && h.prober.probeReach(ctx, addr, s, reach) != nil {
			reach--
		}
		return reach
	})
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
