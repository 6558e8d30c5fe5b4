package control

import (
	"fmt"
	"slices"

	"orch/fsm"
)

// maxProbeTimeouts is how many polls in a row a healthy container may leave without an answer:
// one with a single worker is busy for as long as a request lasts.
const maxProbeTimeouts = 3

// isUnresponsive says whether a container that has been healthy says nothing for long enough to
// be acted upon; what refuses or fails is not quiet.
func isUnresponsive(row fsm.Container, sv fsm.Service, o probeState, now int64) bool {
	return o.Silent && o.Was && !o.Held && failureConfirmed(row, sv, o, now)
}

// planUnresponsive: a container is there, but busy or hung. It leaves the rotation while another one
// answers, a stand-in is placed (see staff), and it is replaced when that has lasted.
func (h *repairPlanner) planUnresponsive(row fsm.Container, sv fsm.Service, why string) {
	if limit := sv.Spec.SilentFor(); row.Silent != 0 && h.now-row.Silent >= limit.Milliseconds() {
		h.restart(row, fmt.Sprintf("silent for %s: %s", limit, why))
		return
	}
	serves := row.Status && !h.hasResponsiveRow(sv)
	if row.Silent == 0 || row.Status != serves {
		why = "busy or hung: " + why
		h.add(fsm.SetStatus{Row: row.Row(), Status: serves, Silent: true, Reason: why}, why)
	}
}

// hasResponsiveRow says whether some container of a service serves that is not silent.
func (h *repairPlanner) hasResponsiveRow(sv fsm.Service) bool {
	responsive, known := h.serving[sv.Name]
	if !known {
		responsive = slices.ContainsFunc(h.v.Rows(sv.Name), func(row fsm.Container) bool {
			return row.Status && row.Desired == fsm.Running && row.Silent == 0 && !isUnresponsive(row, sv, h.seen[rowKeyOf(row)], h.now)
		})
		h.serving[sv.Name] = responsive
	}
	return responsive
}

// upcomingUnresponsive says when a silent container is replaced.
func upcomingUnresponsive(sv fsm.Service, row fsm.Container, now int64) Pending {
	return Pending{
		What:   fmt.Sprintf("replace %s/%d", row.Service, row.Number),
		Reason: row.Reason + "; unless it answers by then",
		DueMS:  max(0, row.Silent+sv.Spec.SilentFor().Milliseconds()-now),
	}
}
