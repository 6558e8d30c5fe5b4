package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The phases that only finished containers have in a Row.
const (
	PhaseCompleted fsm.Phase = "completed"
	PhaseFailed    fsm.Phase = "failed"
)

// ps serves the container table. With all=1 it adds what has no row: finished containers, and the
// first container of each service that waits for a dependency or a node.
func (s *Server) ps(w http.ResponseWriter, r *http.Request) {
	v := s.view()
	rows := RowsAt(v, s.now())
	s.markUnleased(v, rows)
	if r.URL.Query().Get("all") == "1" {
		rows = WithUnscheduled(v, rows, s.unplacedRows(v))
	}
	writeJSON(w, http.StatusOK, filterOf(r, v).rows(rows))
}

// PSAll is like PS, but includes the containers that have finished, or wait for a dependency or a node.
func (c *Client) PSAll(ctx context.Context) (rows []Row, err error) {
	return rows, c.call(ctx, http.MethodGet, "/v1/ps?all=1", nil, &rows)
}

// WithUnscheduled adds the containers that have no row: finished ones, and the first of each service that waits.
func WithUnscheduled(v *fsm.State, rows []Row, unplaced map[string]fsm.Container) []Row {
	for _, sv := range v.Services {
		for _, f := range sv.FinishedContainers() {
			row := Row{Service: sv.Name, Number: f.Number, Node: f.Node, Generation: f.Generation, Phase: PhaseCompleted,
				Image: sv.Spec.Image, Reason: DisplayRowReason(f.Reason), Code: fsm.CauseOther, State: StateCompleted}
			if f.Failed {
				row.Phase = PhaseFailed
				row.State = StateFailed
				row.Reason += "; " + rerunAdvice(sv.Name)
			}
			rows = append(rows, row)
		}

		wait, _ := v.DependencyWait(sv)
		next, placeable := v.RevisionToPlace(sv)
		row := Row{Service: sv.Name, Number: 1, Phase: fsm.Pending, State: StatePending, Image: sv.Spec.Image,
			Code: fsm.CauseOther}

		missing, isUnplaced := unplaced[sv.Name]
		switch {
		case isUnplaced:
			row.Number = missing.Number
			row.State = StateUnplaced
			row.Reason = missing.Reason
		case sv.Asleep && len(v.Rows(sv.Name))+len(sv.FinishedContainers()) == 0:
			row.Phase = fsm.Stopped
			row.State = StateSleeping
			row.Reason = sleepingReason
		case len(v.Rows(sv.Name)) > 0 || sv.Stopped || sv.Removing:
		case placeable && next.Number != sv.Newest().Number:
			row.Image, row.Reason = next.Spec.Image, fmt.Sprintf("starting revision %d, the last good one", next.Number)
		case !placeable && sv.Newest().Outcome == fsm.Failed && sv.Task.Failed():
			row.Phase = PhaseFailed
			row.State = StateFailed
			row.Reason = DisplayRowReason(sv.Newest().Reason) + "; " + rerunAdvice(sv.Name)
		default:
			row.Reason, row.Code = wait, fsm.CauseDependency
		}

		if row.Reason != "" {
			rows = append(rows, row)
		}

		if wait == "" {
			continue
		}

		for i, row := range rows {
			if row.Service == sv.Name && row.Reason == "" {
				rows[i].Reason = fmt.Sprintf("revision %d is %s", sv.Newest().Number, wait)
				rows[i].Code = fsm.CauseOther
			}
		}
	}

	slices.SortStableFunc(rows, func(a, b Row) int { return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Number, b.Number)) })
	return rows
}

const sleepingReason = "its preview sleeps until the next request"

func rerunAdvice(service string) string {
	return fmt.Sprintf("'orchctl logs %s' shows its output, and 'orchctl restart %[1]s' runs it again", service)
}

// withLifecycle adjusts the status of a service that has finished containers or waits for a
// dependency.
func (s ServiceStatus) withLifecycle(v *fsm.State, sv fsm.Service) ServiceStatus {
	s.Desired, s.Completed = max(0, s.Desired-len(sv.FinishedContainers())), sv.Completed() && s.Healthy == 0
	if sv.Asleep {
		s.Desired = 0
	}
	if wait, blocked := v.DependencyWait(sv); blocked {
		s.Blocked = wait
	}
	s.ScaleReason = cmp.Or(LifecycleReason(v, sv), s.ScaleReason)
	return s
}

// LifecycleReason explains the number of containers of a service that runs once, has completed or
// waits for a dependency. It returns "" for all others.
func LifecycleReason(v *fsm.State, sv fsm.Service) string {
	wait, _ := v.DependencyWait(sv)
	switch f, failed := sv.FailedRun(); {
	case sv.Asleep:
		return sleepingReason
	case sv.Removing || sv.Stopped:
		return ""
	case failed:
		return "failed: " + DisplayRowReason(f.Reason)
	case sv.Completed() && len(v.Rotation(sv.Name)) == 0:
		return "completed"
	case wait == "" && sv.Spec.RunOnce:
		return "runs once"
	}
	return wait
}

// ServiceDownImpairment is the Impairment.What of a service that should run and has no healthy container.
const ServiceDownImpairment = "service down"

// LifecycleImpairments reports the services that stay as they are until the user acts: those whose
// run has failed, and those that wait for a dependency in vain.
func LifecycleImpairments(v *fsm.State) (out []Impairment) {
	for _, sv := range v.Services {
		if f, failed := sv.FailedRun(); failed && !sv.Removing && !sv.Stopped {
			out = append(out, Impairment{What: "service", Subject: sv.Name, Since: time.UnixMilli(f.At),
				Reason:  fmt.Sprintf("%s/%d failed on %s: %s", sv.Name, f.Number, f.Node, DisplayRowReason(f.Reason)),
				Meaning: "it is not retried; " + rerunAdvice(sv.Name)})
		}
		if wait, blocked := v.DependencyWait(sv); blocked {
			out = append(out, Impairment{What: "dependency", Subject: sv.Name, Reason: sv.Name + " is " + wait,
				Meaning: fmt.Sprintf("revision %d starts as soon as the condition is met; containers of earlier revisions keep running",
					sv.Newest().Number)})
		}
	}
	return out
}

// RevisionProgress is what a client that waits for the newest revision needs besides its outcome.
type RevisionProgress struct {
	// Completed is set if its containers have exited with code 0 and are not restarted.
	Completed bool `json:"completed,omitempty"`
	// RunFailed is set if the service runs once and has failed.
	RunFailed bool `json:"run_failed,omitempty"`
	// BeforeFailed is set if the service's latest before command has failed it, even if it is rolled back since.
	BeforeFailed bool `json:"before_failed,omitempty"`
	// Waiting says which dependencies it waits for. Blocked is set if the user has to act.
	Waiting string `json:"waiting,omitempty"`
	Blocked bool   `json:"blocked,omitempty"`
}

func progressOf(v *fsm.State, sv fsm.Service, r fsm.Revision) (p RevisionProgress) {
	p.BeforeFailed = r.Outcome == fsm.Failed && sv.Task.Build == r.TaskID() && sv.Task.Failed()
	if r.Number == sv.Newest().Number {
		p.Completed = sv.Completed()
		p.RunFailed = sv.Spec.RunOnce && r.Outcome == fsm.Failed && !p.Completed
		p.Waiting, p.Blocked = v.DependencyWait(sv)
	}
	return p
}

// checkDependencies refuses a spec that would wait forever. A snapshot is restored as it is.
func (s *Server) checkDependencies(r *http.Request, spec appspec.Spec) error {
	if r.URL.Query().Get("shadowed") == "1" {
		return nil
	}
	return s.view().CheckDependencies(spec)
}
