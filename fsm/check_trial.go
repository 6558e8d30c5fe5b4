package fsm

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
)

// CheckTrial belongs to a revision that changes the checks of a service that already serves. A
// mistake in them would take all its containers out of service, so the leader first runs the new
// checks beside the earlier ones, which stay in force.
type CheckTrial struct {
	// HealthChangedBy is the revision that changed the health check or rollout.check, or 0. Each row
	// keeps Health and RolloutCheck until it has passed the new ones.
	HealthChangedBy uint64 `json:"health_changed_by,omitempty"`
	Health          Health `json:"health"`
	RolloutCheck    *Probe `json:"rollout_check,omitempty"`
	// ReadyPending is true while all rows keep Ready, with the host and timeout of Health. It is enough
	// that one passes the new check, because standbys never do.
	ReadyPending bool   `json:"ready_pending,omitempty"`
	Ready        *Probe `json:"ready,omitempty"`
}

// withProbeOf returns h with the settings of other that decide whether one probe passes. The rest
// say what follows from the results, and cannot be tried.
func (h Health) withProbeOf(other Health) Health {
	h.Host = other.Host
	h.Timeout = other.Timeout
	h.Fallback = other.Fallback
	h.IgnoreAfter = other.IgnoreAfter
	return h
}

// AwaitsHealthTrial reports whether a row of this revision has yet to pass its health check and rollout.check.
func (r Revision) AwaitsHealthTrial(row Container) bool {
	return r.Trial != nil && r.Trial.HealthChangedBy != 0 && r.Trial.HealthChangedBy != row.PassedChecksOf
}

// AwaitsReadyTrial reports whether no row has passed the revision's readiness check yet.
func (r Revision) AwaitsReadyTrial() bool { return r.Trial != nil && r.Trial.ReadyPending }

// specInForce returns the revision's spec with the checks that govern a row.
func (r Revision) specInForce(row Container) Spec {
	s := r.Spec
	if r.AwaitsHealthTrial(row) {
		s.Health, s.Rollout.Check = s.Health.withProbeOf(r.Trial.Health), r.Trial.RolloutCheck
	}
	if r.AwaitsReadyTrial() {
		s.Ready = r.Trial.Ready
	}
	return s
}

// IsNewComparedTo reports whether p is a check, and another one than earlier.
func (p *Probe) IsNewComparedTo(earlier *Probe) bool {
	if p == nil {
		return false
	}
	if earlier == nil {
		return true
	}
	return p.Path != earlier.Path || p.Port != earlier.Port || !slices.Equal(p.Command, earlier.Command)
}

// HasNewReadiness reports whether s has a readiness check that may fail where that of earlier passes. The
// check also depends on the host and the timeout of the health check, and on the secrets in its command.
func (s Spec) HasNewReadiness(earlier Spec) bool {
	if s.Ready == nil {
		return false
	}
	shorterTimeout := s.Health.Timeout < earlier.Health.Timeout
	otherHost := s.Ready.Path != "" && s.Health.Host != earlier.Health.Host
	if s.Ready.IsNewComparedTo(earlier.Ready) || shorterTimeout || otherHost {
		return true
	}
	return !maps.Equal(s.secretsOf(s.Ready.Command), earlier.secretsOf(s.Ready.Command))
}

func changesHealthChecks(from, to Spec) bool {
	return !reflect.DeepEqual(to.Health, to.Health.withProbeOf(from.Health)) ||
		to.Rollout.Check.IsNewComparedTo(from.Rollout.Check)
}

// beginTrial is called before next becomes the newest revision of sv. It returns its trial, or nil if
// it needs none.
func (d *draft) beginTrial(sv Service, next Revision) *CheckTrial {
	isHealthy := func(row Container) bool { return row.Build == next.Build && row.Status }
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

func (d *draft) clearTrialFailures(service string) {
	for i, row := range d.Containers {
		if row.Service == service && row.TrialFailure != "" {
			d.touchRow(i).TrialFailure = ""
		}
	}
}

// ReportTrial records the result of a new check of the newest revision on one row; see CheckTrial.
type ReportTrial struct {
	Row      Row    `json:"row" level:"19"`
	Revision uint64 `json:"revision"`
	// Readiness is true for the readiness check, and false for the health check and rollout.check.
	Readiness bool `json:"readiness,omitempty"`
	// Failure is empty if the check has passed.
	Failure string `json:"failure,omitempty"`
}

// Kind implements Command.
func (ReportTrial) Kind() Kind { return KindReportTrial }

func (t ReportTrial) apply(d *draft) (any, error) {
	r, err := d.editRow(t.Row)
	if err != nil {
		return nil, err
	}
	sv, _ := d.Service(r.Service)
	newest := sv.Newest()
	awaited := newest.AwaitsHealthTrial(*r)
	if t.Readiness {
		awaited = newest.AwaitsReadyTrial()
	}
	if !awaited || newest.Number != t.Revision || newest.Build != r.Build || r.Observed != Running {
		return nil, fmt.Errorf("%w: %s/%d awaits no such check of revision %d", ErrStale, r.Service, r.Number, t.Revision)
	}
	r.TrialFailure = d.truncateReason(t.Failure)
	switch {
	case t.Failure != "":
		d.addEvent("new-check-failed", r.Service, r.Number, r.Node, t.Failure)
	case t.Readiness:
		d.addEvent("ready", r.Service, r.Number, r.Node, "it passes the new readiness check")
		r.Ready, r.UnreadyReason = true, ""
		return nil, d.endReadyTrial(sv)
	default:
		r.PassedChecksOf, r.Checked = newest.Trial.HealthChangedBy, newest.Spec.Rollout.Check != nil
	}
	return nil, nil
}

// endReadyTrial puts the newest readiness check of a service in force.
func (d *draft) endReadyTrial(sv Service) error {
	s, err := d.editService(sv.Name)
	if err != nil {
		return err
	}
	newest := sv.Newest()
	trial := *newest.Trial
	trial.ReadyPending, newest.Trial = false, &trial
	d.carryOverReadiness(sv, newest)
	d.clearTrialFailures(sv.Name)
	s.Revisions = append(slices.Clone(s.Revisions[:len(s.Revisions)-1]), newest)
	return nil
}
