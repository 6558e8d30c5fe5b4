package control

import (
	"fmt"
	"slices"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
)

// repairPlanner holds the state of one planHealth call. It implements health.Leader.
type repairPlanner struct {
	v         *fsm.State
	histories map[rowKey]health.History
	policy    *health.Policy
	now       int64
	jitter    float64
	plan      []Action

	sched        *scheduler                   // created on first use
	healthyNodes map[buildKey]map[string]bool // caches the nodes on which each build runs reliably
	replicaSets  map[string]replicaSet        // cache, by service
}

func newRepairPlanner(v *fsm.State, histories map[rowKey]health.History, now int64) *repairPlanner {
	rp := &repairPlanner{v: v, histories: histories, now: now,
		healthyNodes: map[buildKey]map[string]bool{}, replicaSets: map[string]replicaSet{}}
	rp.policy = health.NewPolicy(v, rp, now)
	return rp
}

func (rp *repairPlanner) History(row fsm.Container) health.History {
	return rp.histories[rowKeyOf(row)]
}

func (rp *repairPlanner) MayHaveStandIn(sv fsm.Service) bool {
	if rp.v.ServiceStopsFirst(sv) {
		return false
	}

	s := splitRows(rp.v, sv)
	return len(s.extra) > 0 || standInObstacle(newScheduler(rp.v), s) == ""
}

func (rp *repairPlanner) IsLeaving(sv fsm.Service, row fsm.Container) bool {
	return isEvicted(rp.v, sv, row) && !rp.isBlocked(sv, row)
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

// timeUntilRestart returns how long (ms) a row may stay in its recorded state. It is negative if that has passed.
func timeUntilRestart(v *fsm.State, sv fsm.Service, row fsm.Container, now int64) int64 {
	at, _ := newRepairPlanner(v, nil, now).policy.RestartTime(sv, row)
	return at - now
}

// startLimit returns how long (ms) a container may take to pass its first health check.
func startLimit(v *fsm.State, row fsm.Container) int64 {
	sv, _ := v.Service(row.Service)
	return health.StartTimeout(sv, row).Milliseconds()
}

// restart restarts a row in place, or on another node if its own cannot run it. It moves
// immediately to a node that may be able to run it. If all nodes have failed, it tries each in turn
// with backoff.
func (rp *repairPlanner) restart(row fsm.Container, code fsm.CauseCode, reason string) {
	switch node, fit, ok := rp.alternativeNode(row, code); {
	case !ok:
		rp.restartOn(row, row.Node, row.Port, code, reason)
	case fit && code == fsm.CauseCannotRun, isRunningWorker(rp.v, row):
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

	wait := health.RestartDelay(failures, rp.jitter)
	inBackoff := row.Health() == fsm.RowBackingOff
	switch {
	case wait == 0, inBackoff && rp.now >= row.RetryAt:
		rp.relaunch(row, node, port, failures+1, code, reason)
	case row.Status:
		// Take it out of rotation first. The next pass starts the backoff.
		rp.takeOutOfRotation(row, code, reason)
	case !inBackoff:
		next := fmt.Sprintf("%s%d, next in %s", fsm.ReasonBackOff, failures, wait.Round(100*time.Millisecond))
		if sv, ok := rp.v.Service(row.Service); ok && (code == fsm.CauseCannotRun || rp.nodeAtFault(row)) {
			if pinned := pinnedReason(rp.v, sv, row); pinned != "" &&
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
	if isRunningWorker(rp.v, row) {
		rp.add(restartWorker(rp.v, row, node, rp.now, reason), reason)
		return
	}

	port = rp.portForRelaunch(row, port)
	unfit := node != row.Node && code == fsm.CauseCannotRun && rp.v.AtLevel() >= 4
	if code == fsm.CauseNoEngine { // otherwise it would look like a report from the next node
		code, reason = fsm.CauseNodeFault, rp.v.ShortenReason("on "+row.Node+" "+reason, 0)
	}
	rp.add(fsm.Relaunch{Row: row.Row(), Node: node, Port: port, Failures: failures, Unfit: unfit,
		Reason: reason, Code: code}, reason)
}

// markHealthy puts a row into rotation, and records whether it has yet to pass its check.
func (rp *repairPlanner) markHealthy(row fsm.Container) {
	code := rp.unpassedCheck(row)
	if code == "" {
		rp.add(fsm.SetStatus{Row: row.Row(), Status: true}, "healthy")
		return
	}

	reason := rp.History(row).UnpassedReason()
	rp.add(fsm.SetStatus{Row: row.Row(), Status: true, Reason: reason, Code: code}, reason)
}

// unpassedCheck returns what a row's UnpassedCheck should be. An older leader would never clear it.
func (rp *repairPlanner) unpassedCheck(row fsm.Container) fsm.CauseCode {
	h := rp.History(row)
	if h.UnpassedReason() == "" || rp.v.AtLevel() < fsm.SafeDefaultsLevel {
		return ""
	}

	sv, _ := rp.v.Service(row.Service)
	return h.UnpassedCheck(sv.SpecOf(row).Health)
}

func (rp *repairPlanner) takeOutOfRotation(row fsm.Container, code fsm.CauseCode, reason string) {
	rp.add(fsm.SetStatus{Row: row.Row(), Status: false, Silent: row.Silent != 0, Reason: reason, Code: code}, reason)
}

func (rp *repairPlanner) add(c fsm.Command, reason string) {
	rp.plan = append(rp.plan, Action{c, reason})
}

// isAwaitingRestart reports whether a row runs, and is restarted unless it recovers.
func isAwaitingRestart(row fsm.Container) bool {
	state := row.Health()
	return state == fsm.RowFailingCheck || state == fsm.RowUnresponsive || state == fsm.RowPortClosed
}

// upcomingRestart describes when such a row will be restarted at the earliest.
func upcomingRestart(v *fsm.State, sv fsm.Service, row fsm.Container, now int64) Pending {
	left := timeUntilRestart(v, sv, row, now)

	switch row.Health() {
	case fsm.RowUnresponsive:
		return pendingRow("replace", row, "", row.Reason+"; unless it responds by then", max(0, left))
	case fsm.RowPortClosed:
		return pendingRow("replace", row, "", row.Reason+"; unless it accepts them again by then", max(0, left))
	}

	reason := row.Reason + "; unless it passes its health check by then"
	if row.Status {
		reason = row.Reason + "; no container passes, so it serves on, and only one is restarted at a time"
	}
	if left < 0 { // it is the last that answers, or its checks time out
		left = noDueTime
	}
	return pendingRow("restart", row, "", reason, left)
}
