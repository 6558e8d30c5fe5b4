package api

import (
	"fmt"

	"orch/fsm"
)

// UnpassedCheck says that containers of a service serve although they have not passed their health check.
type UnpassedCheck struct {
	// Containers counts them. ServiceStatus.Healthy includes them, because they get requests.
	Containers int `json:"containers"`
	// Overdue is set once a container has had its time to start.
	Overdue bool `json:"overdue,omitempty"`
	// Reason names a container, and has the output of its check.
	Reason string `json:"reason"`
}

// UnpassedCheckAdvice says what to change about an overdue check.
const UnpassedCheckAdvice = "fix the check or what it tests, or if it only needs longer, " +
	"raise its start_period (in a spec, health.ignore_after)"

// IsOverdue is false for nil.
func (u *UnpassedCheck) IsOverdue() bool { return u != nil && u.Overdue }

// Describe says in a sentence what is wrong with the service.
func (u *UnpassedCheck) Describe(service string) string {
	if u.Overdue {
		return fmt.Sprintf("%s is serving, but has not passed its health check (%s)", service, u.Reason)
	}
	return fmt.Sprintf("%s is serving, and still has time to pass its health check (%s)", service, u.Reason)
}

// unpassedCheckOf returns nil if all containers in rotation have passed their check.
func unpassedCheckOf(v *fsm.State, sv fsm.Service) *UnpassedCheck {
	var u UnpassedCheck
	for _, row := range v.Rotation(sv.Name) {
		if row.UnpassedCheck() == "" || v.Degraded(row) {
			continue
		}

		u.Containers++
		if !u.Overdue {
			u.Overdue = hasNeverPassed(row)
			u.Reason = fmt.Sprintf("%s/%d: %s", sv.Name, row.Number, row.Reason)
		}
	}

	if u.Containers == 0 {
		return nil
	}
	return &u
}

func hasNeverPassed(c fsm.Container) bool { return c.UnpassedCheck() == fsm.CauseCheckNeverPassed }

// unpassedCheckReason is the reason of a row with an UnpassedCheck.
func unpassedCheckReason(c fsm.Container) string {
	if c.UnpassedCheck() == fsm.CauseCheckPending {
		return "serving, and still has time to pass its health check: " + c.Reason
	}
	return "serving, but has not passed its health check: " + c.Reason
}

// UnpassedCheckImpairments reports the services whose UnpassedCheck is overdue.
func UnpassedCheckImpairments(v *fsm.State) (out []Impairment) {
	for _, sv := range v.Services {
		if u := unpassedCheckOf(v, sv); u.IsOverdue() {
			out = append(out, Impairment{What: "service", Subject: sv.Name + "/check", Reason: u.Describe(sv.Name),
				Meaning: "it is not restarted for that; " + UnpassedCheckAdvice, OfApplication: true})
		}
	}
	return out
}
