package control

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// planNodes updates the status of nodes. Marking a node dead, or alive again, requires gossip and a
// request to the node's API to agree.
func planNodes(v *fsm.State, self string, observations map[string]nodeObservation) []Action {
	var plan []Action
	for _, n := range v.Nodes {
		s, ok := observations[n.ID]
		if !ok || n.Status == fsm.NodeLeft {
			continue
		}

		set := func(status fsm.NodeStatus, reason string) {
			plan = append(plan, Action{fsm.SetNodeStatus{ID: n.ID, Seen: n.Index, Status: status, Reason: reason}, reason})
		}

		absentTooLong := s.Gossip == "absent" && s.For >= absentAfter
		lost := s.Gossip == "dead" || s.Gossip == "left" || absentTooLong
		switch {
		case s.Gossip == "alive" && n.Status == fsm.NodeSuspect:
			set(fsm.NodeAlive, "gossip reports it alive again")
		case s.Gossip == "alive" && n.Status == fsm.NodeDead && s.APIResponds && n.DiedLeaving:
			set(fsm.NodeDraining, "it is back and continues to leave")
		case s.Gossip == "alive" && n.Status == fsm.NodeDead && s.APIResponds:
			set(fsm.NodeAlive, "it is back: gossip reports it alive and its API responds")
		case s.Gossip == "suspect" && n.Status == fsm.NodeAlive && s.For >= suspectAfter:
			set(fsm.NodeSuspect, "gossip reports it as suspect")
		case lost && !s.APIResponds && n.Status != fsm.NodeDead:
			set(fsm.NodeDead, fmt.Sprintf("gossip reports it %s and its API does not respond", s.Gossip))
		case lost && s.APIResponds && s.Gossip == "dead" && n.Status == fsm.NodeAlive:
			set(fsm.NodeSuspect, "gossip reports it dead, but its API responds: is UDP open between the nodes?")
		}
	}

	return limitActions(plan)
}

// changeKind is the kind of a membership change, as it appears in logs.
type changeKind string

const (
	addNonvoter        changeKind = "add as non-voter"
	addVoter           changeKind = "promote to voter"
	removeMember       changeKind = "remove"
	transferLeadership changeKind = "transfer leadership to"
	markLeft           changeKind = "mark as left"
)

// membershipChange is one change to the Raft configuration, or one step of a node's departure.
type membershipChange struct {
	kind   changeKind
	node   string
	addr   string
	reason string
}

func (c membershipChange) describe() string { return string(c.kind) + " " + c.node }

// planVoters returns the Raft membership changes that are due. Changes are sequential, so a pass
// makes only one, and tries the next if that fails. A node joins as a non-voter and is promoted
// once it has been healthy for a while. A node that is leaving or has been dead for too long is
// removed once it has no rows. A voter is removed only if a majority of the remaining voters is
// healthy.
func planVoters(v *fsm.State, list []Voter, health map[string]memberHealth, cfg Config) []membershipChange {
	p := membershipPlanner{v: v, members: list, health: health, self: cfg.Node}
	for _, n := range v.Nodes {
		m, member := p.member(n.ID)
		switch {
		case member && !isDown(n.Status) && m.Addr != n.RaftAddr:
			p.planJoin(n)
		case n.Status == fsm.NodeLeft:
			if member {
				p.planRemoval(n.ID, "it has left")
			}
		case n.Status == fsm.NodeDraining:
			p.planLeave(n, member, "it is leaving")
		case deadTooLong(n, cfg.Now()):
			p.planLeave(n, member, "it has been dead for too long")
		case n.Status != fsm.NodeAlive:
		case !member:
			p.planJoin(n)
		case !m.Voter && health[n.ID].Healthy && health[n.ID].For >= cfg.Stable:
			p.addChange(membershipChange{kind: addVoter, node: n.ID, addr: n.RaftAddr,
				reason: fmt.Sprintf("it has kept up for %s", appspec.FormatDuration(cfg.Stable))})
		}
	}

	for _, m := range list {
		if _, ok := v.Node(m.ID); !ok && m.ID != cfg.Node {
			p.planRemoval(m.ID, "it is not in the node list")
		}
	}

	return p.plan
}

// deadTooLong reports whether a node has been dead for so long that it is dropped from the cluster
// until it comes back.
func deadTooLong(n fsm.Node, now int64) bool {
	return n.Status == fsm.NodeDead && now-n.Since >= reapAfter.Milliseconds()
}

// membershipPlanner holds the state of one planVoters call.
type membershipPlanner struct {
	v       *fsm.State
	members []Voter
	health  map[string]memberHealth
	self    string
	plan    []membershipChange
}

func (p *membershipPlanner) addChange(c membershipChange) { p.plan = append(p.plan, c) }

func (p *membershipPlanner) member(id string) (Voter, bool) {
	return p.find(func(m Voter) bool { return m.ID == id })
}

func (p *membershipPlanner) find(match func(Voter) bool) (Voter, bool) {
	i := slices.IndexFunc(p.members, match)
	if i < 0 {
		return Voter{}, false
	}
	return p.members[i], true
}

// planJoin adds a node to the Raft configuration, or updates its address. If another member still
// holds that address, it must be freed first. A member that has moved frees it through its own
// change. A member that is down, or whose new address is also held, is removed and added again when
// it is back.
func (p *membershipPlanner) planJoin(n fsm.Node) {
	holder, held := p.find(func(m Voter) bool { return m.Addr == n.RaftAddr && m.ID != n.ID })
	if !held {
		p.addChange(membershipChange{kind: addNonvoter, node: n.ID, addr: n.RaftAddr, reason: "it is in the node list"})
		return
	}
	h, known := p.v.Node(holder.ID)
	_, stuck := p.find(func(m Voter) bool { return m.Addr == h.RaftAddr && m.ID != h.ID })
	if known && !isDown(h.Status) && !stuck {
		return
	}
	if holder.ID != p.self {
		p.planRemoval(holder.ID, fmt.Sprintf("its address %s now belongs to node %s", holder.Addr, n.ID))
	}
}

// planLeave removes a node step by step. Its rows and volumes move first (see planRows and
// planMoves), then it gives up leadership, then it is removed from Raft, and finally it is marked
// as left. Marking comes last because a node may exit as soon as it sees that it has left.
func (p *membershipPlanner) planLeave(n fsm.Node, member bool, reason string) {
	inUse := nodeInUse(p.v, n)
	switch {
	case n.Status == fsm.NodeDead && len(movableRows(p.v, n.ID)) > 0, n.Status != fsm.NodeDead && inUse:
	case n.Status != fsm.NodeDead && len(oldCopiesOn(p.v, n.ID)) > 0:
	case len(p.v.LastCopiesOn(n)) > 0:
	case n.Status != fsm.NodeDead && uploadsCheckpoint(p.v, n.ID):
	case !member && inUse: // it has data that a service is waiting for
	case !member:
		p.addChange(membershipChange{kind: markLeft, node: n.ID, reason: reason})
	default:
		p.planRemoval(n.ID, reason)
	}
}

// planRemoval removes a member if a quorum remains. The leader transfers leadership first.
func (p *membershipPlanner) planRemoval(id, reason string) {
	switch {
	case id == p.self:
		p.planTransfer(reason)
	case quorumWithout(p.members, p.health, id):
		p.addChange(membershipChange{kind: removeMember, node: id, reason: reason})
	}
}

// planTransfer offers leadership to each healthy voter, the most up-to-date first.
func (p *membershipPlanner) planTransfer(reason string) {
	var targets []string
	for _, m := range p.members {
		n, ok := p.v.Node(m.ID)
		isOtherVoter := m.Voter && m.ID != p.self
		alive := ok && n.Status == fsm.NodeAlive
		if isOtherVoter && alive && p.health[m.ID].Healthy {
			targets = append(targets, m.ID)
		}
	}
	slices.SortFunc(targets, func(a, b string) int {
		return cmp.Or(cmp.Compare(p.health[b].Applied, p.health[a].Applied), cmp.Compare(a, b))
	})
	for _, id := range targets {
		p.addChange(membershipChange{kind: transferLeadership, node: id, reason: "the leader steps down: " + reason})
	}
}

// quorumWithout reports whether a majority of the voters other than id is healthy.
func quorumWithout(list []Voter, health map[string]memberHealth, id string) bool {
	voters, healthy := 0, 0
	for _, m := range list {
		if m.ID == id || !m.Voter {
			continue
		}
		voters++
		if health[m.ID].Healthy {
			healthy++
		}
	}
	return fsm.Majority(healthy, voters)
}
