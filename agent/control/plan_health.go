package control

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
)

// Back-off of a container that keeps dying: none at first, then 1 s doubled up to
// a minute, less up to a quarter by chance so that many do not come back together.
const (
	minRestartDelay = time.Second
	maxRestartDelay = time.Minute
	restartJitter   = 0.25
)

// backOffMark stands between a failure and what the back-off adds to it.
const backOffMark = "; relaunches so far: "

// restartDelay before the relaunch of a container that has been relaunched so often.
func restartDelay(failures int, jitter float64) time.Duration {
	if failures <= 0 {
		return 0
	}
	d := maxRestartDelay
	if failures < 7 {
		d = min(maxRestartDelay, minRestartDelay<<(failures-1))
	}
	return d - time.Duration(float64(d)*restartJitter*jitter)
}

// planHealth turns observations into verdicts and relaunches. Rows that this term
// has not probed itself are left alone, unless their own node reports their end.
func planHealth(v *fsm.State, seen map[rowKey]probeState, now int64, jitter float64) []Action {
	h := repairPlanner{v: v, seen: seen, serving: map[string]bool{}, healthyNodes: map[buildKey]map[string]bool{}, replicaSets: map[string]replicaSet{}, now: now, jitter: jitter}
	for _, row := range v.Containers {
		sv, ok := v.Service(row.Service)
		if !ok || row.Desired != fsm.Running || sv.Removing {
			continue
		}
		n, _ := v.Node(row.Node)
		leaving := isEvicted(v, sv, row) && !h.isBlocked(sv, row)
		switch o := seen[rowKeyOf(row)]; {
		case n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft:
			h.planLostNode(row, sv, o, n.Status)
		case hasStaleVolume(v, row), row.Observed == fsm.Stopped && leaving:
			// It begins anew elsewhere; see planRows.
		case row.Observed == fsm.Stopped || row.PortTaken:
			h.planExited(row, sv)
		case row.Observed == fsm.Running:
			h.planRunning(row, sv, o, leaving)
		default:
			h.planLaunching(row, sv)
		}
	}
	return limitActions(h.plan)
}

// repairPlanner is one pass of planHealth.
type repairPlanner struct {
	v     *fsm.State
	seen  map[rowKey]probeState
	sched *scheduler // nil until a row needs another place
	// serving says of services whether one of their rows answers, well on which nodes a build
	// runs well; both hold what has been asked for.
	serving      map[string]bool
	healthyNodes map[buildKey]map[string]bool
	replicaSets  map[string]replicaSet // by service, as far as they were needed
	now          int64
	jitter       float64
	plan         []Action
}

func (h *repairPlanner) scheduler() *scheduler {
	if h.sched == nil {
		h.sched = newScheduler(h.v)
	}
	return h.sched
}

// isBlocked reports whether no other node can take a row, which is then restarted where it is.
func (h *repairPlanner) isBlocked(sv fsm.Service, row fsm.Container) bool {
	s, known := h.replicaSets[sv.Name]
	if !known {
		s = replicaSetOf(h.v, sv, rebalanceMove{}, h.now)
		h.replicaSets[sv.Name] = s
	}
	return s.isBlocked(row)
}

// planLostNode: the row's node is dead. What still answers there is left to planRows; what does not is
// made elsewhere. Its node's death is the second opinion. A node that was removed gets no
// requests, so that what is on it is made elsewhere whether it answers or not.
func (h *repairPlanner) planLostNode(row fsm.Container, sv fsm.Service, o probeState, status fsm.NodeStatus) {
	if row.Observed == fsm.Running && status != fsm.NodeLeft && !hasStaleVolume(h.v, row) {
		if o.Probed && o.Healthy && !row.Status {
			h.setStatus(row, true, "healthy")
		}
		if !o.Probed || o.Healthy || o.Held || o.Failures < sv.Spec.Health.Failures {
			return
		}
	}
	if why := awaitsNode(h.v, sv, row); why != "" {
		h.reportStuck(row, why)
		return
	}
	if row.RetryAt > max(h.now, row.Since) {
		return
	}
	if node, ok := h.scheduler().nodeFor(placementRequest{spec: sv.SpecOf(row), number: row.Number}); ok {
		h.relaunch(row, node, row.Port, row.Failures, "node "+row.Node+" is lost"+dataLeftBehindSuffix(h.v, sv.SpecOf(row), row.Node))
	}
}

// planExited: its own node says that it has stopped, or could not be started.
func (h *repairPlanner) planExited(row fsm.Container, sv fsm.Service) {
	if !row.PortTaken {
		// Without what the back-off has added.
		why, _, _ := strings.Cut(row.Reason, backOffMark)
		h.restart(row, why)
		return
	}
	port := h.scheduler().allocatePort(sv.Spec.PortBase)
	why := fmt.Sprintf("port %d is taken on %s", row.Port, row.Node)
	switch {
	case port == 0:
		h.restart(row, why+", and no other is free")
	case port > row.Port:
		h.relaunch(row, row.Node, port, row.Failures, why)
	default: // the range has been gone through once: no hurry
		h.restartOn(row, row.Node, port, why)
	}
}

// planRunning: only the probes of this term count.
func (h *repairPlanner) planRunning(row fsm.Container, sv fsm.Service, o probeState, leaving bool) {
	switch {
	case o.Probed && o.Healthy && (!row.Status || row.Silent != 0):
		h.setStatus(row, true, "healthy")
		return
	case o.Held || !failureConfirmed(row, sv, o, h.now):
		return
	}
	reason := o.Reason
	switch previous, _, waits := strings.Cut(row.Reason, backOffMark); {
	case o.Was:
	case row.RetryAt <= row.Since:
		reason = fmt.Sprintf("no good answer within %s of its start: %s", time.Duration(sv.Spec.Health.StartTimeout), startFailureReason(row, sv.SpecOf(row), o))
	case waits: // for the end of its back-off: it has been said why
		reason = previous
	}
	switch {
	case o.Doubt && (o.Owner == ownerNotAsked || o.Owner == ownerDisagrees):
	case o.Doubt && o.Owner == ownerUnreachable && o.Mass:
		// Most rows fail and nobody confirms it: it may be the leader that is cut off.
	case o.Doubt && o.Owner == ownerUnreachable, leaving:
		// Out of rotation, but relaunched only when its node agrees, or is dead.
		if row.Status {
			h.setStatus(row, false, reason)
		}
	case isUnresponsive(row, sv, o, h.now) && h.v.AtLevel() >= 3: // the level that knows silence
		h.planUnresponsive(row, sv, reason)
	default:
		h.restart(row, reason)
	}
}

// startFailureReason says what was asked and what came back, and which key may be wrong.
func startFailureReason(row fsm.Container, s fsm.Spec, o probeState) string {
	check := "a connection"
	switch s.HealthType() {
	case fsm.AskCommand:
		return o.Reason
	case fsm.AskGRPC:
		check = "its health over gRPC"
	case fsm.AskHTTP:
		check = "GET " + s.Health.Path
		if o.Answered {
			return o.Reason + "; is health.path right?"
		}
	}
	if o.Answered {
		return o.Reason
	}
	why := fmt.Sprintf("%s: %s; does it listen on container_port %d?", check, o.Reason, s.ContainerPort)
	if s.Protocol == fsm.HTTP2 {
		why = strings.TrimSuffix(why, "?") + ", and speak HTTP/2 there without TLS?"
	}
	if i := strings.Index(row.Reason, fsm.Exposes); i >= 0 {
		why += " " + row.Reason[i:]
	}
	return why
}

// planLaunching: its node has not said yet that it runs. One that does not begin with
// it for long may not be able to.
func (h *repairPlanner) planLaunching(row fsm.Container, sv fsm.Service) {
	limit := startLimit(h.v, row) + launchLimit.Milliseconds()
	why := fmt.Sprintf("node %s has not started it within %s", row.Node, time.Duration(limit)*time.Millisecond)
	if strings.HasPrefix(row.Reason, fsm.NoEngine) {
		why, _, _ = strings.Cut(row.Reason, backOffMark)
	} else if h.now-row.Since < limit {
		return
	}
	if suffix := "; " + pinnedReason(h.v, sv.SpecOf(row), row.Node); suffix != "; " {
		why = strings.TrimSuffix(why, suffix) // it has been said
		h.reportStuck(row, fsm.Brief(why, len(suffix))+suffix)
	} else if node, ok := h.scheduler().pickNode(row.Node, row.Service); ok {
		h.restartOn(row, node, row.Port, why)
	}
}

// reportStuck has a row say why it is not healed.
func (h *repairPlanner) reportStuck(row fsm.Container, why string) {
	if why = fsm.Brief(why, 0); row.Status || row.Reason != why {
		h.setStatus(row, false, why)
	}
}

// failureConfirmed says whether a failing row has failed for long enough to be acted upon.
func failureConfirmed(row fsm.Container, sv fsm.Service, o probeState, now int64) bool {
	switch {
	case !o.Probed || o.Healthy:
		return false
	case o.Was && o.Silent:
		return o.Failures >= max(maxProbeTimeouts, sv.Spec.Health.Failures)
	case o.Was, row.RetryAt > row.Since: // a former leader has judged it already
		return o.Failures >= sv.Spec.Health.Failures
	}
	return now-row.Since >= time.Duration(sv.Spec.Health.StartTimeout).Milliseconds()
}

// startLimit is how long (ms) a container may take until its first good answer.
func startLimit(v *fsm.State, row fsm.Container) int64 {
	sv, _ := v.Service(row.Service)
	return time.Duration(sv.Spec.Health.StartTimeout).Milliseconds()
}

// restart begins a row anew where it is, or where its node can not run it, on another one: at
// once on one that may be able to; where none is, on each in turn, less and less often.
func (h *repairPlanner) restart(row fsm.Container, why string) {
	switch node, fit, ok := h.alternativeNode(row, why); {
	case !ok:
		h.restartOn(row, row.Node, row.Port, why)
	case fit && strings.HasPrefix(why, fsm.CanNotRun):
		h.relaunch(row, node, row.Port, row.Failures, why)
	case fit:
		h.add(fsm.Relaunch{Row: row.Row(), Node: node, Port: row.Port, Reason: why, Unfit: true}, why)
	default:
		h.restartOn(row, node, row.Port, why)
	}
}

// restartOn relaunches a row, or has it wait first when it keeps dying.
func (h *repairPlanner) restartOn(row fsm.Container, node string, port int, why string) {
	failures := row.Failures
	if row.Status && h.now-row.Since >= fsm.StableAfter {
		failures = 0
	}
	wait := restartDelay(failures, h.jitter)
	waits := row.RetryAt > row.Since // an older RetryAt is of an earlier death
	switch {
	case wait == 0, waits && h.now >= row.RetryAt:
		h.relaunch(row, node, port, failures+1, why)
	case row.Status:
		// Out of rotation first; the next pass has it wait.
		h.setStatus(row, false, why)
	case !waits:
		next := fmt.Sprintf("%s%d, next in %s", backOffMark, failures, wait.Round(100*time.Millisecond))
		if sv, ok := h.v.Service(row.Service); ok && (strings.HasPrefix(why, fsm.CanNotRun) || h.nodeAtFault(row)) {
			if pinned := pinnedReason(h.v, sv.SpecOf(row), row.Node); pinned != "" && !slices.ContainsFunc(h.v.RowVolumes(row), func(r fsm.VolumeRecord) bool { return r.Missing }) {
				next += "; " + pinned
			}
		}
		h.add(fsm.BackOff{Row: row.Row(), RetryAt: h.now + max(1, wait.Milliseconds()), Failures: failures, Reason: fsm.Brief(why, len(next)) + next}, why)
	}
}

func (h *repairPlanner) relaunch(row fsm.Container, node string, port, failures int, why string) {
	unfit := node != row.Node && strings.HasPrefix(why, fsm.CanNotRun) && h.v.AtLevel() >= 4
	if strings.HasPrefix(why, fsm.NoEngine) { // or it would be taken for the word of the next node
		why = fsm.Brief("on "+row.Node+" "+why, 0)
	}
	h.add(fsm.Relaunch{Row: row.Row(), Node: node, Port: port, Failures: failures, Reason: why, Unfit: unfit}, why)
}

func (h *repairPlanner) setStatus(row fsm.Container, healthy bool, why string) {
	reason := why
	if healthy {
		reason = ""
	}
	h.add(fsm.SetStatus{Row: row.Row(), Status: healthy, Reason: reason, Silent: !healthy && row.Silent != 0}, why)
}

func (h *repairPlanner) add(c fsm.Command, why string) { h.plan = append(h.plan, Action{c, why}) }
