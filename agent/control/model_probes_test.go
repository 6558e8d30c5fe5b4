package control

import (
	"cmp"
	"context"
	"syscall"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// condition is the truth about a container, which the leader has to infer from the results of its checks.
type condition string

const (
	working          condition = "working"
	noRoute          condition = "no route"
	notListening     condition = "not listening"
	hanging          condition = "hanging"
	badImage         condition = "bad image"
	brokenInside     condition = "broken"
	dependencyDown   condition = "dependency down"
	dependencyFrozen condition = "dependency frozen"
	overloaded       condition = "overloaded"
	rateLimited      condition = "rate-limited"
)

// conditionOf returns the condition of a row's container, as it matters to a node that checks it.
func (m *clusterModel) conditionOf(from *modelNode, row fsm.Container) condition {
	owner := m.node(row.Node)
	isCutOff := owner != from && (owner.cutOff || from.cutOff)
	if !owner.powered || isCutOff {
		return noRoute
	}

	c := owner.containerOf(row)
	switch {
	case c == nil || c.exited:
		return notListening
	case m.now < c.startedAt+startupTime:
		m.busy = true
		return notListening
	case c.hung || owner.isFrozen(c.keys()):
		return hanging
	case isBadImage(c.spec.Image):
		return badImage
	case c.broken:
		return brokenInside
	}
	return cmp.Or(c.affliction, m.conditionOfDependency(c))
}

func (m *clusterModel) conditionOfDependency(c *modelContainer) condition {
	o := m.outages[c.spec.Name]
	noticed := m.now
	if o.staggered && c.startedAt < o.began {
		noticed -= int64(c.row.Number%3) * maxNoticeDelay / 2
	}

	hasBegun := o.began != 0 && noticed >= o.began
	hasEnded := o.ended != 0 && noticed >= o.ended
	switch {
	case !hasBegun || hasEnded:
		return working
	case o.blocksStart && c.startedAt > o.began:
		return notListening
	case o.frozen && c.spec.Protocol != appspec.TCP:
		return dependencyFrozen
	}
	return dependencyDown
}

// rawResult returns what the prober makes of a container in a condition. A web server does not have the default
// health path, and the other services are checked as by a command.
func rawResult(c condition, s appspec.Spec) error {
	timeout := time.Duration(s.Health.Timeout)
	switch c {
	case noRoute:
		return probe.AsUnhealthy(&probe.DialError{Err: syscall.EHOSTUNREACH}, timeout)
	case notListening:
		return probe.AsUnhealthy(&probe.DialError{Err: syscall.ECONNREFUSED}, timeout)
	case hanging, dependencyFrozen, overloaded:
		return probe.AsUnhealthy(context.DeadlineExceeded, timeout)
	}

	if s.Protocol == appspec.TCP {
		exitCodes := map[condition]int{badImage: 2, brokenInside: 1, dependencyDown: 1}
		return ExecResult{Code: exitCodes[c]}.failure("health.command", timeout)
	}

	statuses := map[condition]int{working: 404, badImage: 500, brokenInside: 500, dependencyDown: 503, rateLimited: 429}
	return probe.StatusFailure(s, "container", statuses[c], "")
}

// probe is the health check of a row, as a node runs it for the leader.
func (m *clusterModel) probe(from *modelNode, row fsm.Container) error {
	return ignoreMissingDefaultPath(rawResult(m.conditionOf(from, row), specOf(m.s, row)))
}

// healthPass stands for healthChecker.pass. All checks of a round end at once.
func (l *modelLeader) healthPass(v *fsm.State, now int64) []Action {
	h, at := l.health, time.UnixMilli(now)
	h.syncWatches(v, at)
	h.round++

	for _, row := range v.Containers {
		if w := h.watches[rowKeyOf(row)]; w != nil {
			l.checkHealth(v, w, now)
		}
	}

	releaseHeldFailures(h.watches, at.Add(failureHold))
	for _, w := range h.watches {
		if w.history.Doubt.NeedsOpinion {
			w.history.Doubt.Owner = l.askOwner(w.row)
		}
	}

	return planHealth(v, h.observations(), now, 0)
}

func (l *modelLeader) checkHealth(v *fsm.State, w *rowWatch, now int64) {
	s := specOf(v, w.row)
	result := probeResult{began: now}
	condition := working
	if !s.RunOnce {
		condition = l.m.conditionOf(l.node, w.row)
		result.err = rawResult(condition, s)
	}
	if condition == overloaded { // as the proxies report
		w.lastServed = now
	}

	w.round = l.health.round
	if l.health.recordCheck(w, l.health.describeCheck(v, w, result), time.UnixMilli(now)) == health.Unknown {
		return
	}

	l.probeServing(w, condition)
	l.m.busy = l.m.busy || (w.history.Fails() && w.history.Failures <= health.MaxTimeouts)
}

// probeServing stands for startServingProbe.
func (l *modelLeader) probeServing(w *rowWatch, c condition) {
	w.serving = sideProbe[health.Serving]{}
	if w.history.Passes() {
		return
	}

	result := health.ServesNothing
	if c == dependencyDown || c == dependencyFrozen || c == brokenInside {
		result = health.ServesSomething
	}
	w.serving.shared = &sideProbeResult{}
	w.serving.shared.value.Store(result)
}

func (l *modelLeader) askOwner(row fsm.Container) health.Opinion {
	owner := l.m.node(row.Node)
	switch {
	case !l.getsAnswer(owner):
		return health.OwnerUnreachable
	case l.m.probe(owner, row) == nil:
		return health.OwnerDisagrees
	}
	return health.OwnerAgrees
}
