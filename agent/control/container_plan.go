package control

import (
	"cmp"
	"fmt"

	"orch/fsm"
	"orch/fsm/appspec"
)

// planRolloutAndRows places, replaces and drains rows until each service has the desired number of rows,
// all on its newest build. It also records the outcome of each rollout.
func planRolloutAndRows(v *fsm.State, now int64) []Action {
	return append(planRollout(v, now), planRows(v, now)...)
}

// planRows places, replaces and drains rows. Scaling up uses the port after the highest one, on the
// node with the fewest rows. Scaling down removes the row with the highest port.
//
// A row that is replaced, for a rollout or to move to another node, keeps its number and port.
// First a stand-in is placed and becomes healthy. Then the row drains, stops and restarts. When all
// rows are done, the stand-in is removed as the row with the highest port.
func planRows(v *fsm.State, now int64) []Action {
	plan := planLostMarks(v)
	p, rebalance := newScheduler(v), nextRebalance(v, now)
	for _, sv := range v.Services {
		if sv.Asleep && len(v.Rows(sv.Name)) == 0 {
			continue
		}
		s := replicaSetDuringTask(v, sv, optionalMoves{rebalance, p.portOwners}, now)
		if s.paused {
			continue // until its volume has moved, or its node has rebooted
		}

		s.addFailingRow(v, now)
		placements, _ := s.planPlacements(p)
		plan = append(plan, placements...)
		plan = append(plan, s.planDrainStops(v, now)...)
		plan = append(plan, s.planRenewals(v, p, rebalance, now)...)
		plan = append(plan, s.planDrains(v, now)...)
	}
	return limitActions(plan)
}

// planPlacements places the missing rows, including stand-ins. unplaced has the number of the first
// that no node can take, and the reason.
func (s replicaSet) planPlacements(p *scheduler) (plan []Action, unplaced fsm.Container) {
	former, blocked := formerNodes(p.view, s.service)
	if s.awaitsImage || s.awaitsTask || awaitsOwnStop(p.view, s.service) {
		return nil, unplaced
	}

	if lastGood := s.planLastGoodPlacements(p); len(lastGood) > 0 {
		return lastGood, unplaced
	}

	for i, number := range s.freeNumbers() {
		if blocked != "" {
			return nil, fsm.Container{Number: number, Reason: blocked}
		}

		reason, standIn := s.service.Decision.Reason, len(s.kept)+len(s.standIns)+i >= s.wanted
		if standIn {
			reason = "stand-in for other containers"
		}

		// Allocate the port first, so that no node is counted as used if there is no free port.
		port := p.portForRow(s, number)
		if port == 0 {
			return plan, fsm.Container{Number: number, Reason: noPortReason()}
		}

		next := placementRequest{spec: s.service.Spec, number: number, standIn: standIn}
		next.prefer = s.stoppedContainerNode(p.view, former, number)
		next.near = next.prefer
		if next.near == "" && i < len(former) {
			next.near = former[i]
		}

		withRoom, ok := p.previewNode(s.service)
		if !ok {
			project, _ := p.view.Project(s.service.Spec.Project)
			return nil, fsm.Container{Number: number, Reason: project.Preview.Sleep.NoRoom}
		}
		next.near = cmp.Or(withRoom, next.near)

		node, ok := p.nodeFor(next)
		if !ok && unplaced.Reason == "" {
			unplaced = fsm.Container{Number: number, Reason: p.placementObstacle(s.service, number)}
		}
		if !ok && s.service.Spec.HasScope(appspec.ScopeReplica) {
			continue // the other replicas have other volumes
		}
		if !ok {
			break
		}

		plan = append(plan, Action{fsm.Place{Service: s.service.Name, Number: number, Node: node, Port: port,
			Reason: reason, StandIn: standIn}, reason})
	}

	return plan, unplaced
}

// dataLeftBehindSuffix returns a note, for appending to a reason, if a row leaves data behind when
// it moves to another node.
func dataLeftBehindSuffix(v *fsm.State, s appspec.Spec, node string) string {
	if !hasUnscoped(v, s) {
		return ""
	}
	return "; its volume data stays on " + node
}

// planDrains drains surplus rows, highest port first. A healthy row stays as long as a kept row is
// not serving, for whatever reason, so that no request fails.
func (s replicaSet) planDrains(v *fsm.State, now int64) []Action {
	var plan []Action
	cover := max(s.renewing+s.unproven+s.unresponsive, s.wanted-countHealthy(s.kept)+s.degraded)
	if trustsStandIn(v, s.service, now) { // without the stand-in, the rows would have to become steady
		cover += s.countUnchecked(now)
	}
	if s.keepsOnlyFailingRows() {
		cover = max(cover, 1)
	}

	surplusStandIns := len(s.standIns) - s.wantedStandIns()
	surplusHealthy := countHealthy(s.extra) - cover
	standIns := map[int]bool{} // by number
	for _, row := range s.standIns {
		standIns[row.Number] = true
	}

	for _, row := range s.extra {
		standIn := standIns[row.Number]
		neededAsStandIn := standIn && surplusStandIns <= 0
		neededAsCover := row.Status && surplusHealthy <= 0 && cover > 0 && !s.singleWriter
		if row.NextNode != "" || neededAsStandIn || neededAsCover || !s.readyCover.allows(row) {
			continue
		}
		if s.wanted > 0 && !s.mayStopNow(v, row, now) {
			continue
		}

		s.stopsReplica = true
		s.readyCover.take(row)
		if standIn {
			surplusStandIns--
		}
		if row.IsHealthy() {
			surplusHealthy--
		}

		reason := surplusReason(s.service, row)
		plan = append(plan, Action{fsm.Drain{Row: row.Row(), Deadline: now + s.drainTimeOf(row), Reason: reason}, reason})
	}

	return plan
}

// surplusReason says why a row is no longer needed. Removing or stopping a service does not wait
// for the autoscaler, so its last decision may be about something else.
func surplusReason(sv fsm.Service, row fsm.Container) string {
	switch {
	case sv.Removing:
		return removingReason
	case sv.Asleep:
		return "its preview sleeps"
	case sv.Stopped:
		return "the service was stopped"
	case sv.Completed():
		return "the service has completed"
	case row.StandIn:
		return "stand-in no longer needed"
	}
	return sv.Decision.Reason
}

// planLastGoodPlacements scales up with the version that serves, while an update has yet to show that it
// can start. The new rows sort before the update's stand-ins, which therefore stay stand-ins.
func (s replicaSet) planLastGoodPlacements(p *scheduler) (plan []Action) {
	good, ok := s.lastGoodToAdd(p.view)
	if !ok {
		return nil
	}

	missing := min(s.wanted, p.view.MaxReplicas(s.service, good)) // it may not be made for more containers
	missing -= len(s.service.DownContainers(good.Build))
	for _, row := range s.kept {
		if !row.StandIn || row.Build == good.Build {
			missing--
		}
	}

	reason := fmt.Sprintf("%s; revision %d until revision %d is healthy",
		s.service.Decision.Reason, good.Number, s.service.Newest().Number)
	for i := range missing {
		port := p.allocatePort(s.service.Spec.PortBase)
		if port == 0 {
			break
		}

		number := s.highestNumber + 1 + i
		node, ok := p.nodeFor(placementRequest{spec: good.Spec, number: number})
		if !ok {
			break
		}

		plan = append(plan, Action{fsm.Place{Service: s.service.Name, Number: number, Node: node, Port: port,
			Build: good.Build, Reason: reason}, reason})
	}

	return plan
}

// lastGoodToAdd returns the last good revision, if it still serves and the newest has had no healthy container.
func (s replicaSet) lastGoodToAdd(v *fsm.State) (fsm.Revision, bool) {
	sv := s.service
	newest := sv.Newest().Build
	if v.AtLevel() < fsm.ResilienceLevel || sv.BuildWasGood(newest) || sv.Spec.RunOnce {
		return fsm.Revision{}, false
	}

	good, ok := sv.LastGood()
	if !ok || s.stopFirst || v.StopsFirst(good.Spec) {
		return fsm.Revision{}, false
	}

	serves := false
	for _, row := range v.Rows(sv.Name) {
		hasServed := row.Proven && (sv.Spec.Ready == nil || row.Ready)
		if row.Build == newest && hasServed {
			return fsm.Revision{}, false
		}
		serves = serves || (row.Build == good.Build && v.InRotation(row))
	}

	return good, serves
}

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

// A service may publish a port that a row has. The row's node cannot listen there until the row has
// moved to another port, which it does whenever it gets a new container.

// mustChangePort reports whether a row is replaced only to free its port.
func mustChangePort(v *fsm.State, sv fsm.Service, row fsm.Container, portOwners map[int]string) bool {
	return portOwners[row.Port] != "" && mayRenewUnchanged(v, sv, row)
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
