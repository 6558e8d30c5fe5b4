package control

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/internal/backoff"
	"orch/fsm"
)

// Backoff for a container that keeps crashing. The first restart is immediate. The delay then
// doubles from 1 s to 1 min, less up to 25% of jitter so that many containers do not restart
// together.
const (
	minRestartDelay = time.Second
	maxRestartDelay = time.Minute
	restartJitter   = 0.25
)

// restartDelay returns the delay before restarting a container after the given number of failures.
func restartDelay(failures int, jitter float64) time.Duration {
	if failures <= 0 {
		return 0
	}
	d := backoff.Doubled(minRestartDelay, failures-1, maxRestartDelay)
	return d - time.Duration(float64(d)*restartJitter*jitter)
}

// planHealth turns probe results into status changes and restarts. Rows that this term has not
// probed are left alone, unless their node reports that they have exited.
func planHealth(v *fsm.State, observations map[rowKey]probeState, now int64, jitter float64) []Action {
	rp := repairPlanner{v: v, probes: observations, responsive: map[string]bool{}, restarting: map[string]bool{},
		healthyNodes: map[buildKey]map[string]bool{}, replicaSets: map[string]replicaSet{}, now: now, jitter: jitter}
	for _, row := range v.Containers {
		sv, ok := v.Service(row.Service)
		if !ok || row.Desired != fsm.Running || sv.Removing {
			continue
		}

		n, _ := v.Node(row.Node)
		leaving := isEvicted(v, sv, row) && !rp.isBlocked(sv, row)
		switch o := observations[rowKeyOf(row)]; {
		case isSupersededRun(sv, row) && (row.Observed == fsm.Stopped || n.Status == fsm.NodeLeft):
			reason := fmt.Sprintf("not run again, because revision %d replaces it", sv.Newest().Number)
			rp.add(fsm.Drain{Row: row.Row(), Deadline: now, Reason: reason}, reason)
		case n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft:
			rp.planLostNode(row, sv, o, n.Status)
		case hasStaleVolume(v, row), row.Observed == fsm.Stopped && leaving:
			// planRows restarts it on another node.
		case row.Observed == fsm.Stopped || row.PortTaken:
			rp.planExited(row, sv)
		case row.Observed == fsm.Running:
			rp.planRunning(row, sv, o, leaving)
		default:
			rp.planLaunching(row, sv)
		}
	}

	return limitActions(rp.plan)
}

// repairPlanner holds the state of one planHealth call.
type repairPlanner struct {
	v      *fsm.State
	probes map[rowKey]probeState
	sched  *scheduler // created on first use
	// responsive caches whether each service has a responsive row. healthyNodes caches the nodes on
	// which each build runs reliably.
	responsive   map[string]bool
	healthyNodes map[buildKey]map[string]bool
	replicaSets  map[string]replicaSet // cache, by service
	restarting   map[string]bool       // the services in which this plan restarts an unhealthy row
	now          int64
	jitter       float64
	plan         []Action
}

func (rp *repairPlanner) scheduler() *scheduler {
	if rp.sched == nil {
		rp.sched = newScheduler(rp.v)
	}
	return rp.sched
}

// isBlocked reports whether no other node can take a row, in which case it is restarted in place.
func (rp *repairPlanner) isBlocked(sv fsm.Service, row fsm.Container) bool {
	s, known := rp.replicaSets[sv.Name]
	if !known {
		s = replicaSetOf(rp.v, sv, optionalMoves{}, rp.now)
		rp.replicaSets[sv.Name] = s
	}
	return s.isBlocked(row)
}

// planLostNode handles a row whose node is down. A container that still responds is left to
// planRows. One that does not is recreated on another node, with the node's death serving as the
// second opinion. A removed node gets no requests, so its containers are recreated whether or not
// they respond.
func (rp *repairPlanner) planLostNode(row fsm.Container, sv fsm.Service, o probeState, status fsm.NodeStatus) {
	if row.Observed == fsm.Running && status != fsm.NodeLeft && !hasStaleVolume(rp.v, row) {
		if o.Probed && o.Healthy && !row.IsHealthy() {
			rp.markHealthy(row)
		}
		if !o.Probed || o.Healthy || o.Held || o.Failures < sv.SpecOf(row).Health.Failures {
			return
		}
		if rp.servesOnLostNode(row, sv, o) {
			return
		}
	}

	if reason := awaitsNodeReason(rp.v, sv, row); reason != "" {
		rp.reportStuck(row, fsm.CauseNodeFault, reason)
		return
	}

	if row.RetryAt > max(rp.now, row.Since) {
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

// planRunning handles a running row. Only the probes of this term count.
func (rp *repairPlanner) planRunning(row fsm.Container, sv fsm.Service, o probeState, leaving bool) {
	switch {
	case o.Probed && o.Healthy:
		if !row.PassesCheck() && hasRecovered(row, o) {
			rp.markHealthy(row)
		}
		return
	case sv.SpecOf(row).RunOnce: // it has no health check, and a failure dates from when its node was down
		return
	case rp.isUnhealthy(row, sv, o):
		rp.planUnhealthy(row, sv, o)
		return
	case failsFirstChecks(row, sv, o, rp.now):
		rp.showStartFailure(row, sv, o)
		return
	case o.Code == causeUnreachable && sv.BuildWasGood(row.Build): // see requiredReach
		return
	case o.Held || !failureConfirmed(row, sv, o, rp.now):
		return
	}

	reason := o.Reason
	switch previous := fsm.WithoutBackOff(row.Reason); {
	case o.WasHealthy:
	case row.RetryAt <= row.Since:
		reason = startTimeoutReason(row, sv, o)
	case previous != row.Reason: // keep the reason that the backoff has recorded
		reason = previous
	}

	switch {
	case o.NeedsOpinion && (o.Owner == ownerNotAsked || o.Owner == ownerDisagrees):
	case o.NeedsOpinion && o.Owner == ownerUnreachable && o.MassFailure:
		// Most rows are failing and no owner confirms it, so the leader itself may be partitioned.
	case o.NeedsOpinion && o.Owner == ownerUnreachable, leaving:
		// Take it out of rotation, but restart it only once its node agrees or is dead.
		if row.Status {
			rp.markUnhealthy(row, fsm.CauseOther, reason)
		}
	case failsGuessedCheck(row, sv, o):
		rp.planClosedPort(row, reason)
	case isUnresponsive(row, sv, o, rp.now) && rp.v.AtLevel() >= 3: // level 3 added the silent status
		rp.planUnresponsive(row, sv, reason)
	default:
		rp.restart(row, fsm.CauseOther, reason)
	}
}

// planLaunching handles a row that its node has not reported as running yet. A node that takes too
// long may be unable to start it.
func (rp *repairPlanner) planLaunching(row fsm.Container, sv fsm.Service) {
	limit := startLimit(rp.v, row) + launchLimit.Milliseconds()
	reason := fmt.Sprintf("node %s has not started it within %s", row.Node, fsm.FormatDuration(time.Duration(limit)*time.Millisecond))
	code := fsm.CauseNodeFault
	if row.Cause().Code == fsm.CauseNoEngine {
		code, reason = fsm.CauseNoEngine, fsm.WithoutBackOff(row.Reason)
	} else if rp.now-row.Since < limit {
		return
	}
	if suffix := "; " + pinnedReason(rp.v, sv.SpecOf(row), row.Node); suffix != "; " {
		reason = strings.TrimSuffix(reason, suffix) // do not append it twice
		rp.reportStuck(row, code, rp.v.ShortenReason(reason, len(suffix))+suffix)
	} else if node, ok := rp.scheduler().pickNode(row.Node, row.Service); ok {
		rp.restartOn(row, node, row.Port, code, reason)
	}
}

// reportStuck records in a row's reason why it is not being repaired.
func (rp *repairPlanner) reportStuck(row fsm.Container, code fsm.CauseCode, reason string) {
	if reason = rp.v.ShortenReason(reason, 0); row.Status || row.Reason != reason {
		rp.markUnhealthy(row, code, reason)
	}
}

// failureConfirmed reports whether a row has been failing for long enough to act on.
func failureConfirmed(row fsm.Container, sv fsm.Service, o probeState, now int64) bool {
	switch {
	case !o.Probed || o.Healthy:
		return false
	case failsGuessedCheck(row, sv, o):
		return true
	case o.WasHealthy && o.TimedOut:
		return o.Failures >= max(maxProbeTimeouts, sv.SpecOf(row).Health.Failures)
	case o.WasHealthy, row.RetryAt > row.Since: // in backoff, so a previous leader has already found it unhealthy
		return o.Failures >= sv.SpecOf(row).Health.Failures
	}
	return now-row.Since >= startTimeout(sv, row).Milliseconds()
}

// startLimit returns how long (ms) a container may take to pass its first health check.
func startLimit(v *fsm.State, row fsm.Container) int64 {
	sv, _ := v.Service(row.Service)
	return startTimeout(sv, row).Milliseconds()
}

// startTimeout returns the health.start_timeout of a row. A revision that shortens it becomes good
// without starting a container, so from then on its build keeps the longer one.
func startTimeout(sv fsm.Service, row fsm.Container) time.Duration {
	own := sv.SpecOf(row).Health.StartTimeout
	longest, wasGood := own, false
	for _, r := range sv.Revisions {
		if r.Outcome == fsm.Good && r.Build == row.Build {
			timeout := r.Spec.Health.StartTimeout
			longest, wasGood = max(longest, timeout), wasGood || timeout <= own
		}
	}
	if !wasGood {
		return time.Duration(own)
	}
	return time.Duration(longest)
}

// restart restarts a row in place, or on another node if its own cannot run it. It moves
// immediately to a node that may be able to run it. If all nodes have failed, it tries each in turn
// with backoff.
func (rp *repairPlanner) restart(row fsm.Container, code fsm.CauseCode, reason string) {
	switch node, fit, ok := rp.alternativeNode(row, code); {
	case !ok:
		rp.restartOn(row, row.Node, row.Port, code, reason)
	case fit && code == fsm.CauseCannotRun:
		rp.relaunch(row, node, row.Port, row.Failures, code, reason)
	case fit:
		rp.add(fsm.Relaunch{Row: row.Row(), Node: node, Port: row.Port, Unfit: true,
			Reason: reason, Code: code}, reason)
	default:
		rp.restartOn(row, node, row.Port, code, reason)
	}
}

// restartOn restarts a row on the given node and port, after a backoff if it keeps crashing.
func (rp *repairPlanner) restartOn(row fsm.Container, node string, port int, code fsm.CauseCode, reason string) {
	failures := row.Failures
	if row.Status && rp.now-row.Since >= fsm.StableAfter {
		failures = 0
	}

	wait := restartDelay(failures, rp.jitter)
	inBackoff := row.RetryAt > row.Since // an older RetryAt belongs to an earlier crash
	switch {
	case wait == 0, inBackoff && rp.now >= row.RetryAt:
		rp.relaunch(row, node, port, failures+1, code, reason)
	case row.Status:
		// Take it out of rotation first. The next pass starts the backoff.
		rp.markUnhealthy(row, code, reason)
	case !inBackoff:
		next := fmt.Sprintf("%s%d, next in %s", fsm.ReasonBackOff, failures, wait.Round(100*time.Millisecond))
		if sv, ok := rp.v.Service(row.Service); ok && (code == fsm.CauseCannotRun || rp.nodeAtFault(row)) {
			if pinned := pinnedReason(rp.v, sv.SpecOf(row), row.Node); pinned != "" &&
				!slices.ContainsFunc(rp.v.RowVolumes(row), func(r fsm.VolumeRecord) bool { return r.Missing }) {
				next += "; " + pinned
			}
		}
		rp.add(fsm.BackOff{Row: row.Row(), RetryAt: rp.now + max(1, wait.Milliseconds()), Failures: failures,
			Reason: rp.v.ShortenReason(reason, len(next)) + next, Code: code}, reason)
	}
}

func (rp *repairPlanner) relaunch(row fsm.Container, node string, port, failures int,
	code fsm.CauseCode, reason string) {
	port = rp.portForRelaunch(row, port)
	unfit := node != row.Node && code == fsm.CauseCannotRun && rp.v.AtLevel() >= 4
	if code == fsm.CauseNoEngine { // otherwise it would look like a report from the next node
		code, reason = fsm.CauseNodeFault, rp.v.ShortenReason("on "+row.Node+" "+reason, 0)
	}
	rp.add(fsm.Relaunch{Row: row.Row(), Node: node, Port: port, Failures: failures, Unfit: unfit,
		Reason: reason, Code: code}, reason)
}

func (rp *repairPlanner) markHealthy(row fsm.Container) {
	rp.add(fsm.SetStatus{Row: row.Row(), Status: true}, "healthy")
}

func (rp *repairPlanner) markUnhealthy(row fsm.Container, code fsm.CauseCode, reason string) {
	rp.add(fsm.SetStatus{Row: row.Row(), Status: false, Silent: row.Silent != 0, Reason: reason, Code: code}, reason)
}

func (rp *repairPlanner) add(c fsm.Command, reason string) {
	rp.plan = append(rp.plan, Action{c, reason})
}
