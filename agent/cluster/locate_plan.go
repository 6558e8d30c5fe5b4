package cluster

import (
	"fmt"
	"slices"

	"orch/agent/api"
	"orch/agent/cluster/consensus"
	"orch/fsm"
)

// searchResult says where the members are.
type searchResult struct {
	localView
	found     map[string]api.Location // by ID, including this node
	confirmed bool                    // an admin has said that nodes have moved
}

func sameAddress(a, b fsm.Node) bool { return a.APIAddr == b.APIAddr && a.RaftAddr == b.RaftAddr }

func (v localView) isLeader() bool { return v.leader == v.self.ID }

func (v localView) recorded(id string) (fsm.Node, bool) {
	i := slices.IndexFunc(v.nodes, func(n fsm.Node) bool { return n.ID == id })
	if i < 0 {
		return fsm.Node{}, false
	}
	return v.nodes[i], true
}

func (v localView) recordedAddrs() (addrs []string) {
	for _, n := range v.nodes {
		addrs = append(addrs, n.APIAddr)
	}
	return addrs
}

// hasMoved reports whether the state has another address for a node than its present one.
func (v localView) hasMoved(present fsm.Node) bool {
	recorded, ok := v.recorded(present.ID)
	return ok && !sameAddress(recorded, present)
}

// isSettled reports whether this node has no reason of its own to search.
func (v localView) isSettled() bool {
	configIsBehind := v.isLeader() && slices.ContainsFunc(v.members, func(m consensus.Member) bool {
		n, ok := v.recorded(m.ID)
		return ok && n.Status != fsm.NodeDead && n.RaftAddr != m.Addr
	})
	return v.leader != "" && !v.hasMoved(v.self) && !configIsBehind
}

// identify chooses at most one process for each node, from the responses by address. The one at the
// recorded address is the node, and others are its clones. It fails if this process must not act as a member.
func (v localView) identify(responses map[string]api.Location) (map[string]api.Location, error) {
	claims := map[string][]api.Location{v.self.ID: {{Node: v.self, HasLeader: v.leader != ""}}}
	for addr, r := range responses {
		if r.Epoch > v.epoch {
			return nil, fmt.Errorf("the cluster was recovered without this node (reported by node %s): "+
				"stop orchd, move its data directory away, start it and join with a token", r.Node.ID)
		}
		// Behind NAT, a process also responds at an address that it does not advertise.
		if r.Epoch == v.epoch && r.Node.APIAddr == addr {
			claims[r.Node.ID] = append(claims[r.Node.ID], r)
		}
	}

	found := map[string]api.Location{}
	for _, n := range v.nodes {
		all := claims[n.ID]
		if i := slices.IndexFunc(all, func(r api.Location) bool { return r.Node.APIAddr == n.APIAddr }); i >= 0 {
			found[n.ID] = all[i]
		} else if len(all) == 1 {
			found[n.ID] = all[0]
		}
	}

	if own := claims[v.self.ID]; len(own) > 1 && found[v.self.ID].Node != v.self {
		_, isOriginal := found[v.self.ID]
		return nil, &duplicateError{id: v.self.ID, addr: own[1].Node.APIAddr, isOriginal: isOriginal}
	}

	return found, nil
}

// countVoters returns how many voters were found, and how many there are.
func (s searchResult) countVoters() (found, all int) {
	for _, m := range s.members {
		if !m.Voter {
			continue
		}
		all++
		if _, ok := s.found[m.ID]; ok {
			found++
		}
	}
	return found, all
}

func (s searchResult) countMovedVoters() (moved int) {
	for _, m := range s.members {
		if location, ok := s.found[m.ID]; ok && m.Voter && m.HasMovedTo(location.Node.RaftAddr) {
			moved++
		}
	}
	return moved
}

// mayElectAtNewAddresses reports whether Raft may use addresses that no quorum has recorded. Nodes that seem to
// have moved may be clones, whose originals form a quorum by themselves or with the voters that were not found.
func (s searchResult) mayElectAtNewAddresses() bool {
	for _, location := range s.found {
		if location.HasLeader {
			return false
		}
	}
	found, all := s.countVoters()
	return s.confirmed || (found == all && !fsm.Majority(s.countMovedVoters(), all))
}

// planOverrides returns the Raft addresses to use in place of the configured ones, by ID.
func (s searchResult) planOverrides(current map[string]string) map[string]string {
	next := map[string]string{}
	for _, m := range s.members {
		addr := current[m.ID] // a query that fails must not cost the quorum
		if location, ok := s.found[m.ID]; ok && location.Node.RaftAddr != addr {
			addr = ""
			isCommitted := s.isLeader() && !s.hasMoved(location.Node)
			if isCommitted || s.mayElectAtNewAddresses() {
				addr = location.Node.RaftAddr
			}
		}
		if addr != "" && addr != m.Addr && m.ID != s.self.ID {
			next[m.ID] = addr
		}
	}
	return next
}

// planMoves returns the commands with which a leader records the new addresses. As for a node's death,
// gossip must agree that the node is no longer at the old one.
func (s searchResult) planMoves() []fsm.Command {
	var moved []fsm.Node
	for _, old := range s.nodes {
		location, ok := s.found[old.ID]
		n := location.Node
		stillAtOldAddress := s.gossiped[old.ID] == old.GossipAddr && n.GossipAddr != old.GossipAddr
		if ok && !sameAddress(old, n) && !stillAtOldAddress {
			n.Index = old.Index
			moved = append(moved, n)
		}
	}

	if len(moved) == 0 || !s.isLeader() {
		return nil
	}
	if s.level >= fsm.IntegrityLevel {
		return []fsm.Command{fsm.MoveNodes{Nodes: moved}}
	}

	// At earlier levels only a dead node can move. The leader then finds that it is back.
	var deaths, updates []fsm.Command
	for _, n := range moved {
		deaths = append(deaths,
			fsm.SetNodeStatus{ID: n.ID, Seen: n.Index, Status: fsm.NodeDead, Reason: "it has moved to " + n.Addr})
		updates = append(updates, fsm.PutNode{Node: n})
	}

	return append(deaths, updates...)
}
