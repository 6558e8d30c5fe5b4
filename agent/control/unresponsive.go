package control

import (
	"fmt"
	"slices"

	"orch/fsm"
)

// maxProbeTimeouts is the number of consecutive timeouts after which a healthy container counts as
// unresponsive. One is not enough, because a container with a single worker is busy for as long as
// a request lasts.
const maxProbeTimeouts = 3

// isUnresponsive reports whether a previously healthy container has been timing out for long enough
// to act on. Refused connections and bad responses do not count.
func isUnresponsive(row fsm.Container, sv fsm.Service, o probeState, now int64) bool {
	return o.TimedOut && o.WasHealthy && !o.Held && failureConfirmed(row, sv, o, now)
}

// planUnresponsive handles a container that is running but busy or hung. It leaves the rotation if
// another container responds, gets a stand-in (see replicaSet), and is replaced after
// health.silence.
func (rp *repairPlanner) planUnresponsive(row fsm.Container, sv fsm.Service, reason string) {
	if limit := sv.SpecOf(row).SilentFor(); row.Silent != 0 && rp.now-row.Silent >= limit.Milliseconds() {
		reason = fmt.Sprintf("unresponsive for %s: %s", fsm.FormatDuration(limit), reason)
		if healsGently(rp.v, sv, row) && len(sv.SpecOf(row).Volumes) > 0 { // it may still have something to save
			rp.add(fsm.RestartUnhealthy{Row: row.Row(), Deadline: rp.now, Reason: reason}, reason)
		} else {
			rp.restart(row, fsm.CauseOther, reason)
		}
		return
	}

	serves := row.Status && !rp.hasResponsiveRow(sv) && !rp.unhealthyRowServesBetter(row)
	if row.Silent == 0 || row.Status != serves {
		reason = "busy or hung: " + reason
		rp.add(fsm.SetStatus{Row: row.Row(), Status: serves, Silent: true,
			Reason: reason, Code: fsm.CauseOther}, reason)
	}
}

// hasResponsiveRow reports whether a service has a serving container that is not unresponsive.
func (rp *repairPlanner) hasResponsiveRow(sv fsm.Service) bool {
	responsive, known := rp.responsive[sv.Name]
	if !known {
		responsive = slices.ContainsFunc(rp.v.Rows(sv.Name), func(row fsm.Container) bool {
			return row.PassesCheck() && !row.IsFailing() && !isUnresponsive(row, sv, rp.probes[rowKeyOf(row)], rp.now)
		})
		rp.responsive[sv.Name] = responsive
	}
	return responsive
}

// unhealthyRowServesBetter reports whether a row is known to answer nothing, while an unhealthy one does answer.
func (rp *repairPlanner) unhealthyRowServesBetter(row fsm.Container) bool {
	if rp.probes[rowKeyOf(row)].Serving != servesNothing {
		return false
	}
	return slices.ContainsFunc(rp.v.Rotation(row.Service), func(other fsm.Container) bool {
		return other.IsUnhealthy() && rp.probes[rowKeyOf(other)].Responded
	})
}

// upcomingUnresponsive describes when an unresponsive container will be replaced.
func upcomingUnresponsive(sv fsm.Service, row fsm.Container, now int64) Pending {
	return pendingRow("replace", row, "", row.Reason+"; unless it responds by then",
		max(0, row.Silent+sv.SpecOf(row).SilentFor().Milliseconds()-now))
}
