package control

import (
	"context"
	"fmt"
	"time"

	"orch/fsm"
)

// rows places, renews and drains until each service has as many rows as was decided,
// all of them of its newest build, and says how the roll-out of that has gone.
func (t *term) rows(ctx context.Context) error {
	return t.every(ctx, noKick, func(ctx context.Context) (time.Duration, error) {
		v, now := t.views.View(), t.cfg.Now()
		return t.cfg.Interval, t.do(ctx, append(planRollout(v, now), planRows(v, now)...))
	})
}

// planRows places, renews and drains rows. Launch takes the highest port and one, on
// the node with the fewest rows; stop takes the row with the highest port.
//
// A row that has to begin anew, for a roll-out or on another node, keeps its number and
// port: a stand-in is placed and healthy first, then the row drains, stops and begins
// again, and when all have done so the stand-in goes, as the row with the highest port.
func planRows(v *fsm.State, now int64) []Action {
	var plan []Action
	p, mover := newPlacing(v), balance(v, now)
	for _, sv := range v.Services {
		s := staffBesideTask(v, sv, mover, now)
		if s.paused {
			continue // until its volume has moved
		}
		plan = append(plan, s.place(p)...)
		plan = append(plan, s.renew(v, p, mover, now)...)
		plan = append(plan, s.drain(now)...)
	}
	return bounded(plan)
}

// place makes what is missing, stand-ins too.
func (s staff) place(p *placing) []Action {
	var plan []Action
	former, blocked := formerNodes(p.view, s.service)
	if s.waits || s.unprepared || blocked != "" {
		return nil
	}
	for i, number := range s.freeNumbers() {
		why, standIn := s.service.Decision.Reason, len(s.kept)+len(s.standIns)+i >= s.wanted
		if standIn {
			why = "stands in for others"
		}
		// A port first: a pass that finds none must not count a node as used.
		port := p.port(s.service.Spec.PortBase)
		if port == 0 {
			return plan
		}
		next := slot{spec: s.service.Spec, number: number, standIn: standIn}
		if i < len(former) {
			next.beside = former[i]
		}
		node, ok := p.nodeFor(next)
		if !ok && s.service.Spec.HasScope(fsm.ScopeReplica) {
			continue // the other replicas have other volumes
		}
		if !ok {
			return plan
		}
		plan = append(plan, Action{fsm.Place{Service: s.service.Name, Number: number, Node: node, Port: port, Reason: why, StandIn: standIn}, why})
	}
	return plan
}

// left says what becomes of the data of a row that goes to another node.
func left(v *fsm.State, s fsm.Spec, node string) string {
	if !hasUnscoped(v, s) {
		return ""
	}
	return "; the data of its volumes stay on " + node
}

// renew has rows begin anew, each only while a healthy stand-in takes its place. A
// build of which no row has stayed healthy yet gets none but the stand-in. A row that is not
// healthy has nothing to lose; one on a node whose time to drain is over goes as it is,
// but never into a build that is not proven; what a lost node still runs is freed by no
// deadline, and waits for its stand-in. Rows for which none can stand in begin anew one after
// the other, without.
// What it does is in s afterwards, for drain.
func (s *staff) renew(v *fsm.State, p *placing, mover move, now int64) []Action {
	var plan []Action
	var still []fsm.Container
	defer func() { s.wrong = still }()
	busy, covered, standIns := s.renewing+s.busy, s.idle, healthy(s.standIns)
	for _, row := range s.wrong {
		n, _ := v.Node(row.Node)
		older := row.Build != s.service.Newest().Build
		// A row with the wrong directory takes writes that are lost, so it does not wait either.
		over := n.DrainDeadline != 0 && now >= n.DrainDeadline && !gone(n.Status) && s.leavesNode(v, row) || displaced(v, row)
		full := busy >= max(1, s.service.Spec.Rollout.Parallel)
		bare := row.Status && standIns <= covered && !s.alone
		if s.unprepared || older && !s.proven && !s.alone || !over && (older && full || row.Status && full || bare) {
			still = append(still, row)
			continue
		}
		node, why, ok := s.nextNode(v, p, mover, row)
		if !ok {
			still = append(still, row)
			continue
		}
		deadline := now
		if !over {
			deadline += s.drainTime()
		}
		busy++
		s.renewing++
		if row.Status {
			covered++
		} else if !row.Proven {
			s.fresh--
		}
		plan = append(plan, Action{fsm.Renew{Row: row.Row(), Node: node, Build: s.service.Newest().Build, Deadline: deadline, Reason: why}, why})
	}
	return plan
}

// leavesNode reports whether a row is renewed on another node because its own is drained. One that no
// other node can take is updated where it is, so that a blocked drain does not block rollouts.
func (s staff) leavesNode(v *fsm.State, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	return evicted(v, s.service, row) && !(s.isBlocked(row) && s.service.Spec.Takes(n))
}

// nextNode is where a row that is renewed starts again, and why.
func (s staff) nextNode(v *fsm.State, p *placing, mover move, row fsm.Container) (node, why string, ok bool) {
	n, _ := v.Node(row.Node)
	next := slot{spec: s.service.Spec, number: row.Number}
	owner, ok := p.volumeOwner(next.spec, next.number)
	why = fmt.Sprintf("revision %d", s.service.Newest().Number)
	switch {
	case !ok:
		return "", "", false
	case s.leavesNode(v, row) || gone(n.Status) || misplaced(v, s.service, row):
		next.except = row.Node
		if !gone(n.Status) && anchor(v, s.service, row) != "" {
			next.beside = row.Node
		}
		node, ok = p.nodeFor(next)
		why = fmt.Sprintf("moves from node %s to %s", row.Node, node)
		if !v.SameLocation(row.Node, node) {
			why += left(v, s.service.SpecOf(row), row.Node)
		}
		return node, why, ok
	case elsewhereOwned(v, v.VolumesOf(next.spec, next.number), row.Node) || owner != "" && !v.SameLocation(owner, row.Node) && !hasData(v, s.service.SpecOf(row)):
		node, ok = p.nodeFor(next)
		return node, fmt.Sprintf("moves from node %s to %s, which has its volumes", row.Node, node), ok
	case p.unfit[post{row.Node, row.Service}] != 0 && !hasData(v, next.spec) && p.fits(row.Node, row.Service):
		node, _ = p.node(row.Node, row.Service)
		return node, fmt.Sprintf("%s; it moves to %s, for %s could not run it", why, node, row.Node), true
	case mover.is(row):
		return mover.to, fmt.Sprintf("moves from node %s to %s, which has fewer", row.Node, mover.to), true
	}
	if node, ok := p.roomierNode(s.service, row); ok {
		return node, fmt.Sprintf("%s; it moves to %s, which has memory for its new limit", why, node), true
	}
	return row.Node, why, true
}

// drain takes away what is too much, highest port first. A healthy row stays while one that is
// to be kept does not serve, whyever that is: no request may fail by it.
func (s staff) drain(now int64) []Action {
	var plan []Action
	deadline := now + s.drainTime()
	cover := max(s.renewing+s.fresh+s.mute, s.wanted-healthy(s.kept)+s.degraded)
	over := len(s.standIns) - s.standing() // stand-ins that are too many
	spare := healthy(s.extra) - cover
	standIns := map[int]bool{} // by number
	for _, row := range s.standIns {
		standIns[row.Number] = true
	}
	for _, row := range s.extra {
		standIn := standIns[row.Number]
		if row.NextNode != "" || standIn && over <= 0 || row.Status && spare <= 0 && !s.single {
			continue
		}
		if standIn {
			over--
		}
		if row.Status {
			spare--
		}
		why := s.service.Decision.Reason
		if row.StandIn {
			why = "nothing is left to stand in for: " + why
		}
		plan = append(plan, Action{fsm.Drain{Row: row.Row(), Deadline: deadline, Reason: why}, why})
	}
	return plan
}
