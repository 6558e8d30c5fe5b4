package control

import (
	"orch/fsm"
)

// mustChangeNetwork reports whether a row is replaced only because its project has been isolated. A
// container joins its project's network when it is created.
func mustChangeNetwork(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	return row.OnDefaultNetwork && mayRenewUnchanged(v, sv, row)
}

// upcomingNetworkChanges describes the containers that have yet to join their project's network.
func upcomingNetworkChanges(v *fsm.State) (out []Pending) {
	for _, row := range v.Containers {
		if !row.OnDefaultNetwork || row.Desired != fsm.Running {
			continue
		}
		sv, _ := v.Service(row.Service)
		reason := "until then, its bridge address is open to the containers of open projects"
		switch {
		case sv.Spec.RunOnce:
			reason += "; waiting for it to finish"
		case !row.Status:
			reason += "; waiting for it to become healthy"
		}
		out = append(out, pendingRow("move", row, " to the network of project "+sv.Spec.Project, reason, noDueTime))
	}
	return out
}
