package fsm

import (
	"reflect"
	"slices"
	"time"

	"orch/fsm/appspec"
)

// RowHealth is what the leader has recorded about the health of a row. It is derived from the row's fields,
// and never stored.
type RowHealth string

// A row is in rotation in the first two states. In the next two, that depends on Status.
const (
	RowHealthy         RowHealth = "healthy"
	RowFailingRequests RowHealth = "failing requests" // it passes its check, but fails the requests of a node
	RowFailingCheck    RowHealth = "failing check"    // it fails its check, but still answers
	RowUnresponsive    RowHealth = "unresponsive"     // its checks time out, so it is busy or hung
	RowStarting        RowHealth = "starting"         // this generation has not passed its check yet
	RowPortClosed      RowHealth = "port closed"      // it refuses a check that orch has guessed
	RowDown            RowHealth = "down"             // it has exited or crashed
	RowBackingOff      RowHealth = "backoff"          // it is down, and its restart is delayed
)

// Health returns the state of a row. Some commands leave the fields of an earlier state set, so the order matters.
func (c Container) Health() RowHealth {
	switch {
	case !c.Status && c.RetryAt > c.Since: // an older RetryAt belongs to an earlier crash
		return RowBackingOff
	case c.Observed == Stopped:
		return RowDown
	case !c.Status && c.Code.OrParsed(TextOfRow, c.Reason) == CauseClosedPort:
		return RowPortClosed
	case c.Silent != 0:
		return RowUnresponsive
	case c.isMarkedUnhealthy():
		return RowFailingCheck
	case c.Status && c.FailingOn != "":
		return RowFailingRequests
	case c.Status:
		return RowHealthy
	case c.WasHealthy:
		return RowDown
	}
	return RowStarting
}

// PassesCheck reports whether a row should run, and is RowHealthy or RowFailingRequests.
func (c Container) PassesCheck() bool { return c.IsHealthy() && c.Silent == 0 && c.Desired == Running }

// IsHealthy reports whether a row counts as a working replica. Besides a row that passes its check, that is
// one that stays in rotation after nothing but timeouts, because it may only be busy.
func (c Container) IsHealthy() bool { return c.Status && !c.isMarkedUnhealthy() }

// isMarkedUnhealthy reports whether MarkUnhealthy applies to a row. It still does if the row has become
// unresponsive since.
func (c Container) isMarkedUnhealthy() bool { return c.UnhealthySince != 0 }

// UnpassedCheck returns CauseCheckPending or CauseCheckNeverPassed for a row that counts as healthy although it
// has not passed its check, and otherwise "". Reason then says how the check fails.
func (c Container) UnpassedCheck() CauseCode {
	isMarked := c.Code == CauseCheckPending || c.Code == CauseCheckNeverPassed
	if isMarked && c.PassesCheck() {
		return c.Code
	}
	return ""
}

// eventServing takes the place of the event "healthy" for a row with an UnpassedCheck.
const eventServing = "serving"

// StableFor returns how long (ms) a container must be healthy before its failure count is reset.
func (sv Service) StableFor() int64 {
	return max(StableAfter, time.Duration(sv.Spec.Rollout.Steady).Milliseconds())
}

// ExitedCleanly reports whether a row's only recent failure is that a container ended with exit code 0, as queue
// workers do on purpose. It is false once containers end before they are stable.
func (c Container) ExitedCleanly() bool {
	if c.Observed == Stopped {
		return c.Code == CauseExitZero && c.WasHealthy && c.Failures == 0
	}
	return c.Restarts.Clean && c.Failures == 1 && c.RetryAt <= c.Since
}

// FailsTogether reports whether a service is served by unhealthy containers, because none passes its check.
func (s *State) FailsTogether(service string) bool {
	rows := s.rows(service)
	servesUnhealthy := slices.ContainsFunc(rows, func(c Container) bool { return s.InRotation(c) && !c.IsHealthy() })
	return servesUnhealthy && !slices.ContainsFunc(rows, Container.PassesCheck)
}

// PossibleDependencies returns the servers that a service may need: those in its depends_on, and the others of
// its project that do not depend on it.
func (s *State) PossibleDependencies(sv Service) []Service {
	return filter(s.Services, func(other Service) bool {
		_, declared := sv.Spec.DependsOn[other.Name]
		sameProject := sv.Spec.Project != "" && other.Spec.Project == sv.Spec.Project
		if other.Name == sv.Name || !(declared || sameProject) {
			return false
		}
		if other.Removing || other.Spec.RunOnce || other.Completed() {
			return false
		}
		return s.dependencyPath(other.Name, sv.Name, map[string]bool{}) == nil
	})
}

// UpSince returns since when (ms) a service has had a container that passes its checks, or false if it has none.
func (s *State) UpSince(sv Service) (since int64, up bool) {
	for _, c := range s.rows(sv.Name) {
		if c.PassesCheck() && sv.IsReady(c) && (!up || c.Since < since) {
			since, up = c.Since, true
		}
	}
	return since, up
}

// EventFailing is the kind of event for a row that a node marks with ReportFailing.
const EventFailing = "failing"

const eventFailingEnded = "failing-ended"

// IsFailing reports whether a row is marked by ReportFailing, and is not being stopped yet.
func (c Container) IsFailing() bool { return c.FailingOn != "" && c.Desired == Running }

// FailingReason describes the mark of a failing row. Events store it, so its wording must not change.
func (c Container) FailingReason() string {
	return "passes its health check, but fails the requests from node " + c.FailingOn
}

// MayMarkFailing reports whether a node's ReportFailing would mark a row.
func (s *State) MayMarkFailing(c Container, node string) bool {
	n, known := s.Node(node)
	isLive := known && !n.Status.gone()
	return s.AtLevel() >= ResilienceLevel && isLive && s.InRotation(c) && !c.IsFailing()
}

// Reach says how far a request gets on a container's declared port. Zero means nowhere, or unknown.
type Reach int

// Each value includes the one before.
const (
	ReachPort Reach = 1 // the port accepts connections
	ReachHTTP Reach = 2 // it gives an HTTP response, of any status
)

// ReachOf returns what RecordReach has recorded for a build.
func (sv Service) ReachOf(build uint64) (reach Reach) {
	for i := range sv.Revisions {
		if r := &sv.Revisions[i]; r.Build == build {
			reach = max(reach, r.Reach)
		}
	}
	return reach
}

// IsReady reports whether a row is healthy and passes the readiness check of its own build, if there
// is one. An older image may not support the newest check.
func (sv Service) IsReady(c Container) bool {
	return c.Status && (c.Ready || sv.SpecOf(c).Ready == nil)
}

// PassesRolloutCheck reports whether a row is healthy and passes the rollout.check of its build, if
// there is one.
func (sv Service) PassesRolloutCheck(c Container) bool {
	return c.Status && (c.Checked || sv.SpecOf(c).Rollout.Check == nil)
}

// ReadyRows returns the rows in rotation that are ready. Only these get traffic.
func (s *State) ReadyRows(sv Service) []Container {
	return filter(s.rows(sv.Name), func(c Container) bool { return s.InRotation(c) && sv.IsReady(c) })
}

// carryOverReadiness is called before next becomes the newest revision of sv. Healthy rows that get
// their first readiness check stay ready until it fails, so that adding one drops no traffic. The
// results of a check that is removed are cleared.
func (d *draft) carryOverReadiness(sv Service, next Revision) {
	for i, row := range d.Containers {
		if row.Service != sv.Name || row.Build != next.Build {
			continue
		}
		updated, spec := row, next.specInForce(row)
		if spec.Ready == nil {
			updated.Ready, updated.UnreadyReason = false, ""
		} else if sv.SpecOf(row).Ready == nil {
			updated.Ready = row.Status
		}
		updated.Checked = row.Checked && spec.Rollout.Check != nil
		if updated != row {
			updated.Index = d.index
			*d.touchRow(i) = updated
		}
	}
}

// CheckTrial belongs to a revision that changes the checks of a service that already serves. A
// mistake in them would take all its containers out of service, so the leader first runs the new
// checks beside the earlier ones, which stay in force.
type CheckTrial struct {
	// HealthChangedBy is the revision that changed the health check or rollout.check, or 0. Each row
	// keeps Health and RolloutCheck until it has passed the new ones.
	HealthChangedBy uint64         `json:"health_changed_by,omitempty"`
	Health          appspec.Health `json:"health"`
	RolloutCheck    *appspec.Probe `json:"rollout_check,omitempty"`
	// ReadyPending is true while all rows keep Ready, with the host and timeout of Health. It is enough
	// that one passes the new check, because standbys never do.
	ReadyPending bool           `json:"ready_pending,omitempty"`
	Ready        *appspec.Probe `json:"ready,omitempty"`
}

// AwaitsHealthTrial reports whether a row of this revision has yet to pass its health check and rollout.check.
func (r Revision) AwaitsHealthTrial(row Container) bool {
	return r.Trial != nil && r.Trial.HealthChangedBy != 0 && r.Trial.HealthChangedBy != row.PassedChecksOf
}

// AwaitsReadyTrial reports whether no row has passed the revision's readiness check yet.
func (r Revision) AwaitsReadyTrial() bool { return r.Trial != nil && r.Trial.ReadyPending }

// specInForce returns the revision's spec with the checks that govern a row.
func (r Revision) specInForce(row Container) appspec.Spec {
	s := r.Spec
	if r.AwaitsHealthTrial(row) {
		s.Health, s.Rollout.Check = s.Health.WithProbeOf(r.Trial.Health), r.Trial.RolloutCheck
	}
	if r.AwaitsReadyTrial() {
		s.Ready = r.Trial.Ready
	}
	return s
}

func changesHealthChecks(from, to appspec.Spec) bool {
	return !reflect.DeepEqual(to.Health, to.Health.WithProbeOf(from.Health)) ||
		to.Rollout.Check.IsNewComparedTo(from.Rollout.Check)
}

// beginTrial is called before next becomes the newest revision of sv. It returns its trial, or nil if
// it needs none.
func (d *draft) beginTrial(sv Service, next Revision) *CheckTrial {
	isHealthy := func(row Container) bool { return row.Build == next.Build && row.IsHealthy() }
	if d.AtLevel() < DeploymentLevel || next.Spec.RunOnce {
		return nil
	}

	d.clearTrialFailures(sv.Name)
	if !sv.BuildWasGood(next.Build) && !slices.ContainsFunc(d.rows(sv.Name), isHealthy) {
		return newBuildTrial(sv, next)
	}

	anyRow := Container{Build: next.Build}
	previous, inForce := sv.RevisionOf(anyRow), sv.SpecOf(anyRow)
	t := CheckTrial{Health: inForce.Health, RolloutCheck: inForce.Rollout.Check, Ready: inForce.Ready}
	t.ReadyPending = next.Spec.HasNewReadiness(inForce)
	switch {
	case !changesHealthChecks(inForce, next.Spec):
	case changesHealthChecks(previous.Spec, next.Spec):
		t.HealthChangedBy = next.Number
	default: // the previous trial continues
		t.HealthChangedBy = previous.Trial.HealthChangedBy
	}
	if t.HealthChangedBy == 0 && !t.ReadyPending {
		return nil
	}

	return &t
}

// newBuildTrial keeps the last good readiness check in force on a new build. Where only a primary is
// ready, a mistake in the new check shows only after the old primary has stopped.
func newBuildTrial(sv Service, next Revision) *CheckTrial {
	sv.Revisions = append(slices.Clone(sv.Revisions), next)
	good, ok := sv.LastGood()
	if !ok || good.Spec.Ready == nil || !next.Spec.HasNewReadiness(good.Spec) {
		return nil
	}
	return &CheckTrial{Health: good.Spec.Health, ReadyPending: true, Ready: good.Spec.Ready}
}
