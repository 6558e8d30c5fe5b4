package fsm

import (
	"fmt"
	"maps"
	"slices"
)

// MemoryLevel is the level from which nodes report their memory.
const MemoryLevel = 12

// maxNodeMemoryMiB is 1 PiB, which keeps sums of memory far from an overflow.
const maxNodeMemoryMiB = 1 << 30

// PutNode adds a node as alive, or updates its addresses or version. A node that had left becomes
// alive again; a dead one stays dead until the leader sees it.
type PutNode struct {
	Node Node `json:"node"`
}

// SetNodeStatus records the leader's view of a node.
type SetNodeStatus struct {
	ID     string     `json:"id"`
	Seen   uint64     `json:"seen"` // Node.Index
	Status NodeStatus `json:"status"`
	Reason string     `json:"reason,omitempty"`
	// Revoke also revokes the node's key immediately.
	Revoke bool   `json:"revoke,omitempty"`
	By     string `json:"by,omitempty"`
}

// RemoveNode removes a node without containers from the state, and revokes its key.
type RemoveNode struct {
	ID string `json:"id"`
	By string `json:"by,omitempty"`
}

// DrainNode moves all containers off a node by Deadline (ms), and keeps new ones away. Deadline 0
// ends the drain.
type DrainNode struct {
	ID       string `json:"id"`
	Deadline int64  `json:"deadline,omitempty"`
	By       string `json:"by,omitempty"`
	// AbandonData sets Node.AbandonData.
	AbandonData bool `json:"abandon_data,omitempty" level:"11"`
}

// LabelNode sets and removes labels of a node. Services can use labels to select their nodes.
type LabelNode struct {
	ID   string            `json:"id" level:"8"`
	Set  map[string]string `json:"set,omitempty"`
	Drop []string          `json:"drop,omitempty"`
	By   string            `json:"by,omitempty"`
}

// ReportMemory records how much memory the machine of a node has.
type ReportMemory struct {
	Node      string `json:"node" level:"12"`
	MemoryMiB int64  `json:"memory_mib"`
}

func (PutNode) Kind() Kind       { return KindPutNode }
func (SetNodeStatus) Kind() Kind { return KindSetNodeStatus }
func (RemoveNode) Kind() Kind    { return KindRemoveNode }
func (DrainNode) Kind() Kind     { return KindDrainNode }
func (LabelNode) Kind() Kind     { return KindLabelNode }
func (ReportMemory) Kind() Kind  { return KindReportMemory }

func (s SetNodeStatus) author() string { return s.By }
func (n RemoveNode) author() string    { return n.By }
func (n DrainNode) author() string     { return n.By }
func (n LabelNode) author() string     { return n.By }

func (p PutNode) apply(d *draft) (any, error) {
	n := p.Node
	if n.ID == "" || n.RaftAddr == "" || n.APIAddr == "" {
		return nil, fmt.Errorf("%w: a node needs an ID, a Raft address and an API address", ErrOutOfRange)
	}
	if err := d.checkAddrFree(n); err != nil {
		return nil, err
	}

	i, ok := findNode(d.Nodes, n.ID)
	if ok && n.Key == "" {
		n.Key = d.Nodes[i].Key
	}
	if d.Trust.IsRevoked(n.Key) {
		return nil, fmt.Errorf("%w: the key of node %s is revoked: start with an empty data directory to generate a new key", ErrRefused, n.ID)
	}

	if !ok {
		n = n.WithClusterFields(Node{Status: NodeAlive, Since: d.Stamp, Index: d.index})
		if d.AtLevel() >= IntegrityLevel {
			n.Joined = d.Stamp
		}
		d.Nodes = slices.Insert(slices.Clone(d.Nodes), i, n)
		d.addEvent("node-joined", "", 0, n.ID, n.Addr)
		return nil, nil
	}

	old := d.Nodes[i]
	if old.Key != "" && n.Key != old.Key {
		if old.Status != NodeLeft {
			return nil, fmt.Errorf("%w: node %s already exists with a different key", ErrExists, n.ID)
		}
		if err := d.revokeKey(old, revokedOnLeave); err != nil {
			return nil, err
		}
	}

	moved := old.RaftAddr != n.RaftAddr || old.APIAddr != n.APIAddr
	if moved && !old.Status.gone() {
		return nil, fmt.Errorf("%w: node %s is %s at %s; choose another ID, or stop that node first", ErrExists, n.ID, old.Status, old.RaftAddr)
	}

	n = n.WithClusterFields(old)
	if n.Status == NodeLeft {
		n.Status = NodeAlive
		n.Reason = ""
		n.DrainDeadline = 0
		n.AbandonData = false
	}

	if n == old {
		return nil, nil
	}

	if n.Status != old.Status {
		n.Since = d.Stamp
	}
	n.Index = d.index

	before := d.Nodes
	d.Nodes = slices.Clone(d.Nodes)
	d.Nodes[i] = n
	if moved && d.AtLevel() >= IntegrityLevel {
		d.moveWireGuardPeers(before)
	}

	d.addEvent("node-changed", "", 0, n.ID, n.Addr+" "+n.Version)
	return nil, nil
}

// checkAddrFree returns an error if another node that is neither dead nor left has an address of n.
func (d *draft) checkAddrFree(n Node) error {
	conflicts := d.AddressConflicts(n)
	if len(conflicts) == 0 {
		return nil
	}
	o := conflicts[0]
	return fmt.Errorf("%w: %s or %s is held by node %s (%s); give this node another address, or remove %s first",
		ErrAddrInUse, n.RaftAddr, n.APIAddr, o.ID, o.Status, o.ID)
}

func (s SetNodeStatus) apply(d *draft) (any, error) {
	if !s.Status.valid() {
		return nil, fmt.Errorf("%w: invalid node status %q", ErrOutOfRange, s.Status)
	}

	i, ok := findNode(d.Nodes, s.ID)
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, s.ID)
	}
	if d.Nodes[i].Index > s.Seen {
		return nil, fmt.Errorf("%w: node %s", ErrStale, s.ID)
	}

	if d.Nodes[i].Status.gone() && !s.Status.gone() {
		if err := d.checkAddrFree(d.Nodes[i]); err != nil {
			return nil, err
		}
	}

	if s.Revoke || s.Status == NodeLeft {
		cause := revokedOnLeave
		if s.Revoke {
			cause = revokedByUser
		}
		if err := d.revokeKey(d.Nodes[i], cause); err != nil {
			return nil, err
		}
	}

	d.Nodes = slices.Clone(d.Nodes)
	n := &d.Nodes[i]
	n.DiedLeaving = n.LeaveRequested() && s.Status == NodeDead
	n.Status = s.Status
	n.Reason = truncate(s.Reason)
	n.Since = d.Stamp
	n.Index = d.index

	d.syncImages()
	d.addEvent("node-"+string(s.Status), "", 0, s.ID, s.Reason)
	return nil, nil
}

func (n RemoveNode) apply(d *draft) (any, error) {
	i, ok := findNode(d.Nodes, n.ID)
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, n.ID)
	}
	if rows := d.RowsOn(n.ID); len(rows) > 0 {
		return nil, fmt.Errorf("%w: %s has %d", ErrNodeInUse, n.ID, len(rows))
	}
	if err := d.revokeKey(d.Nodes[i], revokedByUser); err != nil {
		return nil, err
	}
	removed := d.Nodes[i]
	d.Nodes = slices.Delete(slices.Clone(d.Nodes), i, i+1)
	d.forgetVolumesOf(removed)
	d.Leases = slices.DeleteFunc(slices.Clone(d.Leases), func(l Lease) bool { return l.Node == n.ID })
	d.syncImages()
	d.addEvent("node-removed", "", 0, n.ID, "")
	return nil, nil
}

func (n LabelNode) apply(d *draft) (any, error) {
	i, ok := findNode(d.Nodes, n.ID)
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, n.ID)
	}

	labels := d.Nodes[i].LabelSet()
	for _, k := range n.Drop {
		delete(labels, k)
	}
	maps.Copy(labels, n.Set)
	if len(labels) > MaxLabels {
		return nil, fmt.Errorf("%w: too many labels (%d) on node %s; the limit is %d", ErrOutOfRange, len(labels), n.ID, MaxLabels)
	}

	text := encodeLabels(labels)
	if text == d.Nodes[i].Labels {
		return nil, nil
	}

	d.Nodes = slices.Clone(d.Nodes)
	d.Nodes[i].Labels, d.Nodes[i].Index = text, d.index
	d.addEvent("node-labelled", "", 0, n.ID, text)
	return nil, nil
}

// apply leaves the node's index alone, so that a command about its status does not become stale.
func (m ReportMemory) apply(d *draft) (any, error) {
	i, ok := findNode(d.Nodes, m.Node)
	switch {
	case !ok:
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, truncate(m.Node))
	case m.MemoryMiB < 1 || m.MemoryMiB > maxNodeMemoryMiB:
		return nil, fmt.Errorf("%w: memory_mib is %d, expected 1 to %d", ErrOutOfRange, m.MemoryMiB, maxNodeMemoryMiB)
	case d.Nodes[i].MemoryMiB != m.MemoryMiB:
		d.Nodes, d.Changed = slices.Clone(d.Nodes), d.index
		d.Nodes[i].MemoryMiB = m.MemoryMiB
	}
	return nil, nil
}

func (n DrainNode) apply(d *draft) (any, error) {
	i, ok := findNode(d.Nodes, n.ID)
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, n.ID)
	}
	if n.Deadline != 0 && d.Nodes[i].Status == NodeLeft {
		return nil, fmt.Errorf("%w: %s has left", ErrNodeDown, n.ID)
	}
	if d.Nodes[i].DrainDeadline == n.Deadline && d.Nodes[i].AbandonData == n.AbandonData {
		return nil, nil
	}

	d.Nodes = slices.Clone(d.Nodes)
	d.Nodes[i].DrainDeadline = n.Deadline
	d.Nodes[i].AbandonData = n.AbandonData
	d.Nodes[i].Index = d.index

	if n.Deadline == 0 {
		d.addEvent("node-undrained", "", 0, n.ID, "")
		return nil, nil
	}

	d.addEvent("node-drained", "", 0, n.ID, "")
	return nil, nil
}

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

// EventNodeRecovered is the kind of the event that ends a node's impairment.
const EventNodeRecovered = "node-recovered"

// SetNodeImpaired records whether a node that is alive can do its work. See Node.Impaired.
type SetNodeImpaired struct {
	Node        string `json:"node" level:"22"`
	Impaired    bool   `json:"impaired,omitempty"`
	SilentSince int64  `json:"silent_since,omitempty"`
	Reason      string `json:"reason,omitempty"`
}

// SkipStop lets a service go on without waiting for a row to stop on a silent node. The row is no longer restarted,
// but stays until its node confirms the stop, so that whatever needs the container gone still waits for it.
type SkipStop struct {
	Row    Row    `json:"row" level:"22"`
	Reason string `json:"reason,omitempty"`
}

func (SetNodeImpaired) Kind() Kind { return KindSetNodeImpaired }
func (SkipStop) Kind() Kind        { return KindSkipStop }

func (c SetNodeImpaired) apply(d *draft) (any, error) {
	i, ok := findNode(d.Nodes, c.Node)
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, truncate(c.Node))
	}
	if c.SilentSince != 0 && !c.Impaired {
		return nil, fmt.Errorf("%w: node %s cannot be silent without being impaired", ErrOutOfRange, c.Node)
	}

	old := d.Nodes[i]
	if old.Impaired == c.Impaired && old.SilentSince == c.SilentSince {
		return nil, nil
	}

	d.Nodes = slices.Clone(d.Nodes)
	d.Nodes[i].Impaired = c.Impaired
	d.Nodes[i].SilentSince = c.SilentSince

	if c.Impaired {
		d.addEvent("node-impaired", "", 0, c.Node, c.Reason)
	} else {
		d.addEvent(EventNodeRecovered, "", 0, c.Node, c.Reason)
	}
	return nil, nil
}

func (c SkipStop) apply(d *draft) (any, error) {
	r, err := d.editRow(c.Row)
	if err != nil {
		return nil, err
	}
	if r.Desired != Stopped || r.Paused || r.StopSkipped {
		return nil, fmt.Errorf("%w: nothing waits for %s/%d to stop", ErrStale, r.Service, r.Number)
	}

	needsReplacement := r.NextNode != "" && !r.StandIn

	r.StopSkipped = true
	r.NextNode = ""
	r.NextPort = 0
	r.Recovering = false

	d.setReason(r, CauseNodeFault, c.Reason)
	d.addRowEvent("stop-skipped", r, CauseNodeFault, c.Reason)

	if needsReplacement {
		d.keepStandIn(r.Service)
	}
	return nil, nil
}

// keepStandIn makes the first running stand-in of a service an ordinary row, in the place of one that will not return.
func (d *draft) keepStandIn(service string) {
	i := slices.IndexFunc(d.Containers, func(row Container) bool {
		return row.Service == service && row.StandIn && row.Desired == Running
	})
	if i >= 0 {
		d.touchRow(i).StandIn = false
	}
}

// recordFailedAlone notes that a row leaves its node because it failed there while another replica worked.
func (d *draft) recordFailedAlone(r *Container) {
	if s, err := d.editService(r.Service); err == nil {
		s.FailedAlone = Unfit{Node: r.Node, Build: r.Build, At: d.Stamp}
	}
}
