package control

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm"
)

// planNodes writes down who is alive. Dead needs two witnesses: gossip, and an API
// that does not answer either; to come back from it needs both too.
func planNodes(v *fsm.State, self string, seen map[string]nodeObservation) []Action {
	var plan []Action
	for _, n := range v.Nodes {
		s, ok := seen[n.ID]
		if !ok || n.Status == fsm.NodeLeft {
			continue
		}
		set := func(status fsm.NodeStatus, why string) {
			plan = append(plan, Action{fsm.SetNodeStatus{ID: n.ID, Seen: n.Index, Status: status, Reason: why}, why})
		}
		lost := s.Gossip == "dead" || s.Gossip == "left" || s.Gossip == "absent" && s.For >= absentAfter
		switch {
		case s.Gossip == "alive" && n.Status == fsm.NodeSuspect:
			set(fsm.NodeAlive, "gossip hears of it again")
		case s.Gossip == "alive" && n.Status == fsm.NodeDead && s.Answers && n.Leaves:
			set(fsm.NodeDraining, "it is back, and goes on to leave as it was told")
		case s.Gossip == "alive" && n.Status == fsm.NodeDead && s.Answers:
			set(fsm.NodeAlive, "it is back: gossip hears of it and its API answers")
		case s.Gossip == "suspect" && n.Status == fsm.NodeAlive && s.For >= suspectAfter:
			set(fsm.NodeSuspect, "gossip has doubts")
		case lost && !s.Answers && n.Status != fsm.NodeDead:
			set(fsm.NodeDead, fmt.Sprintf("gossip says %s and its API does not answer", s.Gossip))
		case lost && s.Answers && s.Gossip == "dead" && n.Status == fsm.NodeAlive:
			set(fsm.NodeSuspect, "gossip says dead, but its API answers: is UDP open between the nodes?")
		}
	}
	return limitActions(plan)
}

// The changes of Raft's members.
type changeKind string

const (
	addNonvoter        changeKind = "add as non-voter"
	addVoter           changeKind = "give a vote to"
	removeMember       changeKind = "remove"
	transferLeadership changeKind = "hand leadership to"
	markLeft           changeKind = "note as left"
)

// membershipChange is one step of Raft's configuration, or of a node's way out of it.
type membershipChange struct {
	kind   changeKind
	node   string
	addr   string
	reason string
}

func (c membershipChange) describe() string { return string(c.kind) + " " + c.node }

// planVoters finds the changes of Raft's members that are due. Each waits for the one
// before, so one is made a pass, and where it fails the next is tried. A node joins
// as a non-voter and gets its vote when it has been fit for a while. One that
// leaves, or has been dead for long, goes when it has no rows, and a vote is taken
// only where the voters that remain have a majority that can acknowledge.
func planVoters(v *fsm.State, list []Voter, health map[string]memberHealth, cfg Config) []membershipChange {
	p := membershipPlanner{v: v, list: list, health: health, self: cfg.Node}
	for _, n := range v.Nodes {
		m, member := p.member(n.ID)
		switch {
		case n.Status == fsm.NodeLeft:
			if member {
				p.planRemoval(n.ID, "it has left")
			}
		case n.Status == fsm.NodeDraining:
			p.planLeave(n, member, "it leaves")
		case deadTooLong(n, cfg.Now()):
			p.planLeave(n, member, "it has been dead for long")
		case n.Status != fsm.NodeAlive:
		case !member || m.Addr != n.RaftAddr:
			p.planJoin(n)
		case !m.Voter && health[n.ID].Fit && health[n.ID].For >= cfg.Stable:
			p.addChange(membershipChange{kind: addVoter, node: n.ID, addr: n.RaftAddr, reason: fmt.Sprintf("it has kept up for %s", cfg.Stable)})
		}
	}
	for _, m := range list {
		if _, ok := v.Node(m.ID); !ok && m.ID != cfg.Node {
			p.planRemoval(m.ID, "it is not in the table")
		}
	}
	return p.plan
}

// deadTooLong: a node that has been dead for so long has no part in the cluster any more,
// until it returns.
func deadTooLong(n fsm.Node, now int64) bool {
	return n.Status == fsm.NodeDead && now-n.Since >= reapAfter.Milliseconds()
}

// membershipPlanner is one pass of planVoters.
type membershipPlanner struct {
	v      *fsm.State
	list   []Voter
	health map[string]memberHealth
	self   string
	plan   []membershipChange
}

func (p *membershipPlanner) addChange(c membershipChange) { p.plan = append(p.plan, c) }

func (p *membershipPlanner) member(id string) (Voter, bool) {
	return p.find(func(m Voter) bool { return m.ID == id })
}

func (p *membershipPlanner) find(is func(Voter) bool) (Voter, bool) {
	i := slices.IndexFunc(p.list, is)
	if i < 0 {
		return Voter{}, false
	}
	return p.list[i], true
}

// planJoin takes a node in, or to its new address. Where a member that is there no more
// has that address, it makes room: one that moves does so by its own change, first;
// one that is gone, or whose new address is held in turn, loses its place, and gets
// it again when it is back.
func (p *membershipPlanner) planJoin(n fsm.Node) {
	holder, held := p.find(func(m Voter) bool { return m.Addr == n.RaftAddr && m.ID != n.ID })
	if !held {
		p.addChange(membershipChange{kind: addNonvoter, node: n.ID, addr: n.RaftAddr, reason: "it is in the table"})
		return
	}
	h, known := p.v.Node(holder.ID)
	_, stuck := p.find(func(m Voter) bool { return m.Addr == h.RaftAddr && m.ID != h.ID })
	if known && !isDown(h.Status) && !stuck {
		return
	}
	if holder.ID != p.self {
		p.planRemoval(holder.ID, fmt.Sprintf("its address %s is node %s's now", holder.Addr, n.ID))
	}
}

// planLeave lets a node go, step by step: its rows and volumes move first (see planRows and
// planMoves), then leadership, then its vote, then its name. The vote goes before
// the name, for a node that reads that it has left may end at once.
func (p *membershipPlanner) planLeave(n fsm.Node, member bool, why string) {
	inUse := nodeInUse(p.v, n)
	switch {
	case n.Status == fsm.NodeDead && len(movableRows(p.v, n.ID)) > 0, n.Status != fsm.NodeDead && inUse:
	case n.Status != fsm.NodeDead && len(oldCopiesOn(p.v, n.ID)) > 0:
	case !member && inUse: // it has data that are waited for
	case !member:
		p.addChange(membershipChange{kind: markLeft, node: n.ID, reason: why})
	default:
		p.planRemoval(n.ID, why)
	}
}

// planRemoval takes a member out where a quorum remains. A leader hands over first.
func (p *membershipPlanner) planRemoval(id, why string) {
	switch {
	case id == p.self:
		p.planTransfer(why)
	case quorumWithout(p.list, p.health, id):
		p.addChange(membershipChange{kind: removeMember, node: id, reason: why})
	}
}

// planTransfer offers leadership to each fit voter, the one with the newest state first.
func (p *membershipPlanner) planTransfer(why string) {
	var targets []string
	for _, m := range p.list {
		n, ok := p.v.Node(m.ID)
		if ok && m.Voter && m.ID != p.self && n.Status == fsm.NodeAlive && p.health[m.ID].Fit {
			targets = append(targets, m.ID)
		}
	}
	slices.SortFunc(targets, func(a, b string) int {
		return cmp.Or(cmp.Compare(p.health[b].Applied, p.health[a].Applied), cmp.Compare(a, b))
	})
	for _, id := range targets {
		p.addChange(membershipChange{kind: transferLeadership, node: id, reason: "of the leader: " + why})
	}
}

// quorumWithout says whether the voters other than id have a majority that can
// acknowledge.
func quorumWithout(list []Voter, health map[string]memberHealth, id string) bool {
	voters, healthy := 0, 0
	for _, m := range list {
		if m.ID == id || !m.Voter {
			continue
		}
		voters++
		if health[m.ID].Fit {
			healthy++
		}
	}
	return fsm.Majority(healthy, voters)
}
