package fsm

import (
	"reflect"
	"slices"

	"orch/fsm/appspec"
)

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
