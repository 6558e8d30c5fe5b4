package fsm

import (
	"fmt"
	"slices"
)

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
