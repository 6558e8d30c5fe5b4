package control

import (
	"fmt"

	"orch/fsm"
)

// A service may publish a port that a row has. The row's node cannot listen there until the row has
// moved to another port, which it does whenever it gets a new container.

// mustChangePort reports whether a row is replaced only to free its port.
func mustChangePort(v *fsm.State, sv fsm.Service, row fsm.Container, portOwners map[int]string) bool {
	return portOwners[row.Port] != "" && mayRenewUnchanged(v, sv, row)
}

// mayRenewUnchanged reports whether a row may get a new container of the same build. One that is still
// starting is left alone, because it may be initializing its data. One of an older build is replaced
// during the rollout.
func mayRenewUnchanged(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	return !sv.Spec.RunOnce && row.IsHealthy() && !isDown(n.Status) && row.Build == sv.Newest().Build
}

// portForRenewal returns the port on which a row restarts on node, or 0 if it keeps its port, and
// the reason for the renewal. It reports false if the port is the only reason and no other is free.
func (sr *scheduler) portForRenewal(sv fsm.Service, row fsm.Container, node, reason string) (port int, _ string, ok bool) {
	owner := sr.portOwners[row.Port]
	if owner == "" {
		return 0, reason, true
	}
	port = sr.allocatePort(sv.Spec.PortBase)
	if node != row.Node || row.Build != sv.Newest().Build || hasStaleVolume(sr.view, row) || row.OnDefaultNetwork {
		return port, reason, true
	}
	return port, fmt.Sprintf("moving to port %d, because service %s publishes port %d", port, owner, row.Port), port != 0
}

// portForRelaunch returns port, or a free one if a service publishes it.
func (rp *repairPlanner) portForRelaunch(row fsm.Container, port int) int {
	if rp.scheduler().portOwners[port] == "" {
		return port
	}
	sv, _ := rp.v.Service(row.Service)
	if free := rp.scheduler().allocatePort(sv.Spec.PortBase); free != 0 {
		return free
	}
	return port
}

// upcomingPortChanges describes the running containers that have yet to leave a published port.
func upcomingPortChanges(sr *scheduler) (out []Pending) {
	for _, row := range sr.view.Containers {
		owner := sr.portOwners[row.Port]
		if owner == "" || row.Desired != fsm.Running || row.Observed != fsm.Running {
			continue
		}
		reason := fmt.Sprintf("service %s publishes that port, and %s cannot serve it until then", owner, row.Node)
		switch {
		case sr.lowestFreePort(firstPort) == 0:
			reason += "; no other port is free: scale a service down"
		case !row.Status:
			reason += "; waiting for the container to become healthy"
		}
		out = append(out, pendingRow("move", row, fmt.Sprintf(" off port %d", row.Port), reason, noDueTime))
	}
	return out
}
