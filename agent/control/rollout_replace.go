package control

import (
	"fmt"

	"orch/fsm"
)

// planRenewals replaces outdated rows. A healthy row is replaced only while a healthy stand-in
// covers for it, and a new build runs only in stand-ins until one of its rows has stayed healthy.
//
// An unhealthy row needs no stand-in. Neither does a row on a node whose drain deadline has passed,
// but it never moves to an unproven build, and the deadline does not apply on a dead node. Rows
// that cannot have a stand-in are replaced one after another.
//
// planRenewals updates s for planDrains.
func (s *replicaSet) planRenewals(v *fsm.State, p *scheduler, rebalance rebalanceMove, now int64) []Action {
	var plan []Action
	var remaining []fsm.Container
	defer func() { s.outdated = remaining }()

	parallel := max(1, s.service.Spec.Rollout.Parallel)
	busy := s.renewing + s.starting
	unchecked := s.countUnchecked(now)
	standIns := countHealthy(s.standIns)
	covered := s.notServing

	for _, row := range s.outdated {
		olderBuild := row.Build != s.service.Newest().Build
		awaitsProvenBuild := olderBuild && !s.proven && !s.stopFirst
		if s.awaitsTask || awaitsProvenBuild || !s.mayStopNow(v, row, now) {
			remaining = append(remaining, row)
			continue
		}

		full := busy >= parallel || (olderBuild && busy+unchecked >= parallel)
		needsSlot := !s.replicated && (olderBuild || row.Status)
		lacksStandIn := row.Status && standIns <= covered && !s.stopFirst
		uncovered := lacksStandIn || !s.readyCover.allows(row)
		disruptive := (needsSlot && full) || uncovered

		forced := s.isRenewalForced(v, row, now)
		if !forced && (disruptive || s.shouldDelayRenewal(v, row, now)) {
			remaining = append(remaining, row)
			continue
		}

		node, reason, ok := s.nextNode(v, p, rebalance, row)
		port, reason, hasPort := p.portForRenewal(s.service, row, node, reason)
		if !ok || !hasPort || s.lacksSuccessorImage(v, row, node) {
			remaining = append(remaining, row)
			continue
		}

		deadline := now
		if !forced {
			deadline += s.drainTimeOf(row)
		}

		busy++
		s.renewing++
		s.readyCover.take(row)
		s.stopsReplica = true
		if row.Status {
			covered++
		} else if !row.Proven {
			s.unproven--
		}

		plan = append(plan, Action{fsm.Renew{Row: row.Row(), Node: node, Build: s.service.Newest().Build,
			Deadline: deadline, Reason: reason, Port: port, Failing: row.Number == s.failingNumber}, reason})
	}

	return plan
}

// isRenewalForced reports whether a row is replaced even if that disrupts its service.
func (s *replicaSet) isRenewalForced(v *fsm.State, row fsm.Container, now int64) bool {
	n, _ := v.Node(row.Node)
	pastDrainDeadline := n.DrainDeadline != 0 && now >= n.DrainDeadline && !isDown(n.Status)
	if pastDrainDeadline && s.leavesNode(v, row) {
		return true
	}
	// Writes to a stale volume directory are lost, so its row is replaced as soon as possible.
	return hasStaleVolume(v, row)
}

// shouldDelayRenewal reports whether an outdated row is better left running for now, even if other
// rows cover for it.
func (s *replicaSet) shouldDelayRenewal(v *fsm.State, row fsm.Container, now int64) bool {
	n, _ := v.Node(row.Node)
	if finishesInPlace(s.service, row, n, now) || awaitsSilentNode(v, s.service, row) {
		return true
	}

	servesOlderBuild := row.Status && row.Build != s.service.Newest().Build
	mayBeRolledBack := awaitsResponse(s.service, now) || responseFailure(s.service, now) != ""
	if servesOlderBuild && mayBeRolledBack {
		return true
	}
	if row.Build != s.service.Newest().Build && judgeErrors(v, s.service, now).holds() {
		return true // also an unhealthy row, for which a failing version would do no better
	}
	if servesOlderBuild && len(awaitedRestarts(v, s.service, now)) > 0 {
		return true
	}

	return s.awaitsSteadyWorker(row) || (s.replicated && s.awaitsSteadyReplica(v, row))
}

// leavesNode reports whether a row is replaced on another node because its own is drained. A row
// that no other node can take is updated in place, so that a blocked drain does not block rollouts.
func (s replicaSet) leavesNode(v *fsm.State, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	return isEvicted(v, s.service, row) && !(s.isBlocked(row) && n.Matches(s.service.Spec))
}

// nextNode returns the node on which a replaced row restarts, and the reason.
func (s replicaSet) nextNode(v *fsm.State, p *scheduler, rebalance rebalanceMove, row fsm.Container) (node, reason string, ok bool) {
	n, _ := v.Node(row.Node)
	next := placementRequest{spec: s.service.Spec, number: row.Number}
	owner, ok := p.volumeOwner(next.spec, next.number)
	reason = fmt.Sprintf("revision %d", s.service.Newest().Number)
	if mustLoadCertificate(v, s.service, row) {
		reason = certificateRestartReason
	}
	if mustChangeNetwork(v, s.service, row) {
		reason = "moving to the network of project " + s.service.Spec.Project
	}
	if row.Number == s.failingNumber {
		reason = row.FailingReason()
	}

	switch {
	case !ok:
		return "", "", false
	case s.leavesNode(v, row) || isDown(n.Status) || violatesLabels(v, s.service, row):
		next.except = row.Node
		if !isDown(n.Status) && pinningVolume(v, s.service, row) != "" {
			next.near = row.Node
		}

		node, ok = p.nodeFor(next)
		reason = fmt.Sprintf("moving from node %s to %s", row.Node, node)
		if !v.SameLocation(row.Node, node) {
			reason += dataLeftBehindSuffix(v, s.service.SpecOf(row), row.Node)
		}

		return node, reason, ok
	case s.followsVolumes(v, row, owner):
		node, ok = p.nodeFor(next)
		return node, fmt.Sprintf("moving from node %s to %s, which has its volumes", row.Node, node), ok
	case p.unfit[nodeService{row.Node, row.Service}] != 0 && !staysWithData(v, s.service, row) &&
		p.hasOtherCandidate(row.Node, row.Service):
		node, _ = p.pickFitNode(row)
		if n.Impaired {
			return node, fmt.Sprintf("%s; moving to %s because %s is impaired", reason, node, row.Node), true
		}
		return node, fmt.Sprintf("%s; moving to %s because %s could not run it", reason, node, row.Node), true
	case rebalance.matches(row):
		return rebalance.to, fmt.Sprintf("moving from node %s to %s to rebalance", row.Node, rebalance.to), true
	}

	if node, ok := p.nodeWithMoreMemory(s.service, row); ok {
		return node, fmt.Sprintf("%s; moving to %s, which has memory for the new limit", reason, node), true
	}

	return row.Node, reason, true
}

// followsVolumes reports whether a replaced row has to restart on another node, which has the volumes
// of the newest spec. owner is the result of volumeOwner for that spec.
func (s replicaSet) followsVolumes(v *fsm.State, row fsm.Container, owner string) bool {
	if ownedElsewhere(v, v.VolumesOf(s.service.Spec, row.Number), row.Node) {
		return true
	}
	return owner != "" && !v.SameLocation(owner, row.Node) && !hasData(v, s.service.SpecOf(row))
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
	changesAnyway := row.OnDefaultNetwork || row.CertificateChanged
	if node != row.Node || row.Build != sv.Newest().Build || hasStaleVolume(sr.view, row) || changesAnyway {
		return port, reason, true
	}
	return port, fmt.Sprintf("moving to port %d, because service %s publishes port %d", port, owner, row.Port), port != 0
}
