package control

import (
	"context"
	"fmt"
	"strings"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// planHealth turns probe results into status changes and restarts. Rows that this term has not
// probed are left alone, unless their node reports that they have exited.
func planHealth(v *fsm.State, observations map[rowKey]health.History, now int64, jitter float64) []Action {
	rp := newRepairPlanner(v, observations, now)
	rp.jitter = jitter

	for _, row := range v.Containers {
		sv, ok := v.Service(row.Service)
		if !ok || row.Desired != fsm.Running || sv.Removing {
			continue
		}

		n, _ := v.Node(row.Node)
		switch {
		case isSupersededRun(sv, row) && (row.Observed == fsm.Stopped || n.Status == fsm.NodeLeft):
			reason := fmt.Sprintf("not run again, because revision %d replaces it", sv.Newest().Number)
			rp.add(fsm.Drain{Row: row.Row(), Deadline: now, Reason: reason}, reason)
		case n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft:
			rp.planLostNode(row, sv, n.Status)
		case hasStaleVolume(v, row), row.Observed == fsm.Stopped && rp.IsLeaving(sv, row):
			continue // planRows restarts it on another node
		case row.Observed == fsm.Stopped || row.PortTaken:
			rp.planExited(row, sv)
		case row.Observed == fsm.Running:
			rp.planRunning(row, sv)
		default:
			rp.planLaunching(row, sv)
		}
	}

	return limitActions(rp.plan)
}

// planRunning does for a running row what the table of package health says. Only the checks of this term count.
func (rp *repairPlanner) planRunning(row fsm.Container, sv fsm.Service) {
	if row.PassesCheck() && rp.History(row).Passes() { // nearly every row, in every pass
		if rp.unpassedCheck(row) != row.UnpassedCheck() {
			rp.markHealthy(row)
		}
		return
	}

	rule, step := rp.policy.Decide(sv, row)
	outlastsStart := rule.State == fsm.RowDown && row.Health() == fsm.RowStarting && sv.SpecOf(row).LimitsRestarts()

	switch {
	case rp.leavesImpairedNode(row, sv):
		return
	case rule.State == fsm.RowStarting, outlastsStart:
		rp.showStartFailure(row, sv, rp.History(row))
	case step == health.SetState:
		rp.recordState(row, sv, rule)
	case step == health.Restart:
		rp.restartByRule(row, sv, rule)
	}
}

// recordState gives a row the state and the rotation of a rule.
func (rp *repairPlanner) recordState(row fsm.Container, sv fsm.Service, rule health.Rule) {
	reason := rp.History(row).Reason

	switch rule.State {
	case fsm.RowHealthy:
		rp.markHealthy(row)
	case fsm.RowFailingCheck:
		rp.add(fsm.MarkUnhealthy{Row: row.Row(), InRotation: rule.InRotation, Reason: reason}, reason)
	case fsm.RowUnresponsive:
		reason = "busy or hung: " + reason
		rp.add(fsm.SetStatus{Row: row.Row(), Status: rule.InRotation, Silent: true,
			Reason: reason, Code: fsm.CauseOther}, reason)
	case fsm.RowPortClosed:
		rp.takeOutOfRotation(row, fsm.CauseClosedPort, "stopped accepting connections: "+reason)
	default:
		rp.takeOutOfRotation(row, fsm.CauseOther, reason)
	}
}

// restartByRule restarts a row whose wait is over.
func (rp *repairPlanner) restartByRule(row fsm.Container, sv fsm.Service, rule health.Rule) {
	reason := rp.restartReason(row, sv, rule.State)
	hasDataToSave := len(sv.SpecOf(row).Volumes) > 0 && health.MayFailOpen(rp.v, sv, row)

	node, moves := "", false
	if rule.Stop != health.Kill {
		node, moves = rp.nodeAfterFailingAlone(row, sv)
	}

	switch {
	case rule.Stop == health.Drain:
		deadline := rp.now + splitRows(rp.v, sv).drainTime()
		rp.add(fsm.RestartUnhealthy{Row: row.Row(), Deadline: deadline, Reason: reason, Node: node}, reason)
	case moves, rule.Stop == health.KillUnlessVolume && hasDataToSave: // a move needs the old node to confirm the stop
		rp.add(fsm.RestartUnhealthy{Row: row.Row(), Deadline: rp.now, Reason: reason, Node: node}, reason)
	default:
		rp.restart(row, fsm.CauseOther, reason)
	}
}

func (rp *repairPlanner) restartReason(row fsm.Container, sv fsm.Service, state fsm.RowHealth) string {
	h, recorded := rp.History(row), fsm.WithoutBackOff(row.Reason)

	switch {
	case state == fsm.RowFailingCheck:
		lasted := (time.Duration(rp.now-row.UnhealthySince) * time.Millisecond).Round(time.Second)
		return fmt.Sprintf("unhealthy for %s: %s", appspec.FormatDuration(lasted), h.Reason)
	case state == fsm.RowUnresponsive:
		return fmt.Sprintf("unresponsive for %s: %s", appspec.FormatDuration(sv.SpecOf(row).SilentFor()), h.Reason)
	case state == fsm.RowPortClosed:
		return fmt.Sprintf("no connection accepted for %s: %s", appspec.FormatDuration(health.ClosedPortLimit),
			h.Reason)
	case row.Health() == fsm.RowBackingOff && recorded != row.Reason: // the backoff has recorded why
		return recorded
	case row.Health() != fsm.RowBackingOff && !h.WasHealthy:
		return startTimeoutReason(row, sv, h)
	}
	return h.Reason
}

// planLostNode handles a row whose node is down. A container that still responds is left to
// planRows. One that does not is recreated on another node, with the node's death serving as the
// second opinion. A removed node gets no requests, so its containers are recreated whether or not
// they respond.
func (rp *repairPlanner) planLostNode(row fsm.Container, sv fsm.Service, status fsm.NodeStatus) {
	if row.Observed == fsm.Running && status != fsm.NodeLeft && !hasStaleVolume(rp.v, row) {
		if rp.History(row).Passes() && !row.IsHealthy() {
			rp.markHealthy(row)
		}
		if rp.policy.StaysOnDeadNode(sv, row) {
			return
		}
	}

	if reason := awaitsNodeReason(rp.v, sv, row); reason != "" {
		rp.reportStuck(row, fsm.CauseNodeFault, reason)
		return
	}

	if row.Health() == fsm.RowBackingOff && rp.now < row.RetryAt {
		return
	}

	if node, ok := rp.scheduler().nodeFor(placementRequest{spec: sv.SpecOf(row), number: row.Number}); ok {
		reason := "node " + row.Node + " is down" + dataLeftBehindSuffix(rp.v, sv.SpecOf(row), row.Node)
		rp.relaunch(row, node, row.Port, row.Failures, fsm.CauseNodeFault, reason)
	}
}

// planExited handles a row whose node reports that it has exited or could not be started.
func (rp *repairPlanner) planExited(row fsm.Container, sv fsm.Service) {
	if !row.PortTaken {
		rp.restart(row, row.Cause().Code, fsm.WithoutBackOff(row.Reason))
		return
	}
	port := rp.scheduler().allocatePort(sv.Spec.PortBase)
	reason := fmt.Sprintf("port %d is in use on %s", row.Port, row.Node)
	switch {
	case port == 0:
		rp.restart(row, fsm.CauseOther, reason+", and no other port is free")
	case port > row.Port:
		rp.relaunch(row, row.Node, port, row.Failures, fsm.CauseOther, reason)
	default: // the port range has wrapped around, so back off
		rp.restartOn(row, row.Node, port, fsm.CauseOther, reason)
	}
}

// planLaunching handles a row that its node has not reported as running yet. A node that takes too
// long may be unable to start it.
func (rp *repairPlanner) planLaunching(row fsm.Container, sv fsm.Service) {
	limit := startLimit(rp.v, row) + launchLimit.Milliseconds()
	reason := fmt.Sprintf("node %s has not started it within %s", row.Node, appspec.FormatDuration(time.Duration(limit)*time.Millisecond))
	code := fsm.CauseNodeFault
	if row.Cause().Code == fsm.CauseNoEngine {
		code, reason = fsm.CauseNoEngine, fsm.WithoutBackOff(row.Reason)
	} else if rp.now-row.Since < limit {
		return
	}
	if suffix := "; " + pinnedReason(rp.v, sv, row); suffix != "; " {
		reason = strings.TrimSuffix(reason, suffix) // do not append it twice
		rp.reportStuck(row, code, rp.v.ShortenReason(reason, len(suffix))+suffix)
	} else if node, ok := rp.scheduler().pickNode(row.Node, row.Service); ok {
		rp.restartOn(row, node, row.Port, code, reason)
	}
}

// reportStuck records in a row's reason why it is not being repaired.
func (rp *repairPlanner) reportStuck(row fsm.Container, code fsm.CauseCode, reason string) {
	if reason = rp.v.ShortenReason(reason, 0); row.Status || row.Reason != reason {
		rp.takeOutOfRotation(row, code, reason)
	}
}

// The functions below explain why a new container has not passed its health check.

// A start deadline of minutes would hide a failing check for that long, so the failure becomes the
// row's reason after slowStartAfter.
const slowStartAfter = 30 * time.Second

// showStartFailure records why a starting row fails its check, once that is worth showing.
func (rp *repairPlanner) showStartFailure(row fsm.Container, sv fsm.Service, o health.History) {
	shown := row.Cause().Code
	if code := lastingStartFailure(o); code != "" && rp.v.AtLevel() >= fsm.DeploymentLevel { // which stores codes
		reason := startFailureReason(row, sv.SpecOf(row), o)
		awaitsOtherPort := code == fsm.CauseAwaitedPort && reason != row.Reason
		if code != shown || awaitsOtherPort {
			rp.takeOutOfRotation(row, code, reason)
		}
		return
	}

	hasLongStart := health.StartTimeout(sv, row) > crashLoopLimit || sv.SpecOf(row).LimitsRestarts()
	isSlow := hasLongStart && rp.now-row.Since >= slowStartAfter.Milliseconds()
	isExplained := shown == fsm.CauseSlowStart || shown == fsm.CauseHostRejected || shown == fsm.CauseHTTPSRedirect
	isBusy := o.Verdict == health.Timeout // as a server is while it starts, so its wait for a port goes on
	if shown == fsm.CauseAwaitedPort && isBusy {
		return
	}

	isOutdated := shown == fsm.CauseLoopback || shown == fsm.CauseAwaitedPort
	if (isSlow && !isExplained) || isOutdated {
		rp.takeOutOfRotation(row, fsm.CauseSlowStart, "not healthy yet: "+startFailureReason(row, sv.SpecOf(row), o))
	}
}

// lastingStartFailure returns the code of a failure that a longer health.start_timeout is unlikely to fix, or "".
func lastingStartFailure(o health.History) fsm.CauseCode {
	switch {
	case o.Code == fsm.CauseAwaitedPort:
		return o.Code
	case o.OnLoopback:
		return fsm.CauseLoopback
	case o.Code == fsm.CauseHostRejected, o.Code == fsm.CauseHTTPSRedirect:
		return o.Code
	}
	return ""
}

// startFailureReason describes the health check, its result, and the spec key that may be wrong.
func startFailureReason(row fsm.Container, s appspec.Spec, o health.History) string {
	switch {
	case o.Code == fsm.CauseAwaitedPort:
		return o.Reason
	case o.OnLoopback:
		return loopbackReason(s)
	case o.Code == health.CauseUnreachable:
		return fsm.WithExposedPort(o.Reason+"; does it listen there, on 0.0.0.0?", row)
	case o.Code == fsm.CauseHTTPSRedirect:
		return o.Reason + ", a redirect to HTTPS; exempt health.path from that redirect, because checks use plain HTTP"
	case o.Code == health.CauseRateLimited:
		return o.Reason + "; exempt health.path from the application's rate limit"
	}

	check := "TCP connection"
	switch s.HealthType() {
	case appspec.HealthCommand, appspec.HealthImage:
		return o.Reason
	case appspec.HealthGRPC:
		check = "gRPC health check"
	case appspec.HealthHTTP:
		check = "GET " + probe.WithoutQuery(s.Health.Path)
		if o.Code == fsm.CauseHostRejected {
			return o.Reason + "; set health.host to a name that the application accepts"
		}
		if o.Responded() {
			return o.Reason + "; is health.path correct?"
		}
	}

	if o.Responded() {
		return o.Reason
	}
	if s.HealthPort() != s.ContainerPort {
		return fmt.Sprintf("%s: %s; does it listen on health.port %d?", check, o.Reason, s.HealthPort())
	}

	reason := fmt.Sprintf("%s: %s; does it listen on container_port %d?", check, o.Reason, s.ContainerPort)
	if s.Protocol == appspec.HTTP2 {
		reason = strings.TrimSuffix(reason, "?") + ", and serve HTTP/2 there without TLS?"
	}

	return fsm.WithExposedPort(reason, row)
}

// startTimeoutReason is the reason for restarting a container that has never been healthy.
func startTimeoutReason(row fsm.Container, sv fsm.Service, o health.History) string {
	reason := "not healthy within " + appspec.FormatDuration(health.StartTimeout(sv, row)) + " of starting"
	if lastingStartFailure(o) == "" && o.Code != health.CauseRateLimited {
		reason += " (raise health.start_timeout if it needs longer)"
	}
	return reason + ": " + startFailureReason(row, sv.SpecOf(row), o)
}

// recordIgnoredChecks commits an event, once per term, for each container whose check is ignored.
func (h *healthChecker) recordIgnoredChecks(ctx context.Context) (err error) {
	for k, w := range h.watches {
		if !w.history.IsIgnored || w.ignoredRecorded {
			continue
		}
		note := fsm.Note{
			ID: fmt.Sprintf("ignored-%s-%d-%d", k.service, k.number, k.generation), What: "health-check-ignored",
			Service: k.service, Number: k.number, Node: w.row.Node,
			Reason: fsm.ShortenReason("the check has never passed, so the container serves without it: "+w.lastFailure, 0),
		}
		if w.ignoredRecorded, err = h.propose(ctx, Action{note, note.Reason}); err != nil {
			return err
		}
	}
	return nil
}
