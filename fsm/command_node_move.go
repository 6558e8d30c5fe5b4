package fsm

import (
	"fmt"
	"slices"
)

// MoveNodes records the new addresses of nodes, whatever their status. The leader proposes it once it has
// found that they no longer respond at the old ones. The nodes move together, so that they can swap addresses.
type MoveNodes struct {
	// Nodes are the records that the nodes report, each with the Index of the record that it replaces.
	Nodes []Node `json:"nodes" level:"20"`
}

// Kind implements Command.
func (MoveNodes) Kind() Kind { return KindMoveNodes }

func (c MoveNodes) apply(d *draft) (any, error) {
	before := d.Nodes
	d.Nodes = slices.Clone(d.Nodes)
	for _, n := range c.Nodes {
		if err := d.moveNode(n); err != nil {
			return nil, err
		}
	}
	for _, n := range c.Nodes {
		if err := d.checkAddrFree(n); err != nil {
			return nil, err
		}
	}
	d.moveWireGuardPeers(before)
	return nil, nil
}

// moveNode edits d.Nodes in place.
func (d *draft) moveNode(n Node) error {
	i, ok := findNode(d.Nodes, n.ID)
	if !ok || d.Nodes[i].Status == NodeLeft {
		return fmt.Errorf("%w: %q", ErrNoSuchNode, truncate(n.ID))
	}
	old := d.Nodes[i]
	switch {
	case n.RaftAddr == "" || n.APIAddr == "":
		return fmt.Errorf("%w: node %s needs a Raft address and an API address", ErrOutOfRange, n.ID)
	case n.Key != old.Key:
		return fmt.Errorf("%w: node %s already exists with a different key", ErrExists, n.ID)
	case n.Index != old.Index:
		return fmt.Errorf("%w: node %s", ErrStale, n.ID)
	}
	d.Nodes[i] = n.WithClusterFields(old)
	d.Nodes[i].Index = d.index
	d.addEvent("node-changed", "", 0, n.ID, n.Addr+" "+n.Version)
	return nil
}

// moveWireGuardPeers updates the entries of the nodes whose address differs from before. After a swap,
// neither node could do that itself, because its new address is still in the other's entry.
func (d *draft) moveWireGuardPeers(before []Node) {
	peers := slices.Clone(d.WireGuard.Peers)
	newOwners := map[string]string{} // by address
	for i, p := range peers {
		at, ok := findNode(before, p.Node)
		n, _ := d.Node(p.Node)
		if ok && p.BindAddr == before[at].Addr && p.BindAddr != n.Addr {
			peers[i].BindAddr = n.Addr
			newOwners[n.Addr] = n.ID
		}
	}
	// A node that has lost its address to another reports a new entry when it is back.
	d.WireGuard.Peers = slices.DeleteFunc(peers, func(p WireGuardPeer) bool {
		owner, taken := newOwners[p.BindAddr]
		return taken && owner != p.Node
	})
}
