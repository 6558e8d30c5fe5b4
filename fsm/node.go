package fsm

import (
	"cmp"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// Node is a member of the cluster. Its key is ID.
type Node struct {
	ID         string     `json:"id"`
	Addr       string     `json:"addr"`        // host that containers are published on
	APIAddr    string     `json:"api_addr"`    // host:port
	RaftAddr   string     `json:"raft_addr"`   // host:port
	GossipAddr string     `json:"gossip_addr"` // host:port
	ProxyAddr  string     `json:"proxy_addr"`  // host:port
	Version    string     `json:"version"`
	Status     NodeStatus `json:"status"`
	Reason     string     `json:"reason,omitempty"`
	Since      int64      `json:"since"` // timestamp of the last change of Status, ms
	// DrainDeadline is set while the node is drained. After this time (ms), its containers are
	// stopped without waiting for stand-ins.
	DrainDeadline int64 `json:"drain_deadline,omitempty"`
	// DiedLeaving is set if the node died while it was leaving. It continues to leave when it returns.
	DiedLeaving bool `json:"leaves,omitempty"`
	// Key is the digest of its certificate's public key.
	Key   string `json:"key,omitempty"`
	Index uint64 `json:"index"`
	// Labels are set by users; see LabelSet.
	Labels string `json:"labels,omitempty" level:"8"`
	// SharesVolumes lists the nodes with the same volume directory; see SharedWith.
	SharesVolumes string `json:"shares_volumes,omitempty" level:"11"`
	// VolumesUnknown is set from an upgrade until the node has listed its volume directories.
	VolumesUnknown bool `json:"volumes_unknown,omitempty" level:"11"`
	// AbandonData lets containers leave this node without their volumes that have no scope. The node also
	// passes on no images.
	AbandonData bool `json:"abandon_data,omitempty" level:"11"`
	// MemoryMiB is the memory of its machine; 0 until it has reported that.
	MemoryMiB int64 `json:"memory_mib,omitempty" level:"12"`
	// Rebooting is set from when a rolling reboot reaches the node until its machine is back.
	Rebooting bool `json:"rebooting,omitempty" level:"18"`
	// Joined is when it first joined (ms), or 0 if that was below level 20.
	Joined int64 `json:"joined,omitempty" level:"20"`
	// Impaired is set while its engine or its network fails, although it is alive. It gets containers last.
	Impaired bool `json:"impaired,omitempty" level:"22"`
	// SilentSince is the time (ms) since which its engine or its API does not respond, so that it stops nothing.
	SilentSince int64 `json:"silent_since,omitempty" level:"22"`
}

// NodeStatus is the leader's view of a node.
type NodeStatus string

// The states of a node, as `orchctl nodes` prints them.
const (
	NodeAlive    NodeStatus = "alive"
	NodeSuspect  NodeStatus = "suspect"
	NodeDead     NodeStatus = "dead"
	NodeLeft     NodeStatus = "left"
	NodeDraining NodeStatus = "draining"
)

func (s NodeStatus) valid() bool {
	switch s {
	case NodeAlive, NodeSuspect, NodeDead, NodeLeft, NodeDraining:
		return true
	}
	return false
}

// gone reports whether a node is dead or has left. Other nodes may then take its addresses, and it
// may return with different ones.
func (s NodeStatus) gone() bool { return s == NodeDead || s == NodeLeft }

func findNode(s []Node, id string) (int, bool) {
	return slices.BinarySearchFunc(s, id, func(n Node, id string) int { return cmp.Compare(n.ID, id) })
}

// Node returns the node with that ID.
func (s *State) Node(id string) (Node, bool) {
	i, ok := findNode(s.Nodes, id)
	if !ok {
		return Node{}, false
	}
	return s.Nodes[i], true
}

// Majority reports whether able voters, out of all, form a quorum.
func Majority(able, all int) bool { return able*2 > all }

// Leaving reports whether a node should have no containers, because it is drained, leaving or rebooting.
func (n Node) Leaving() bool { return n.Drained() || n.Rebooting }

// Drained reports whether a node should have no volumes either, because it is drained or leaving.
func (n Node) Drained() bool { return n.LeaveRequested() || n.DrainDeadline != 0 }

// LeaveRequested reports whether a node is leaving the cluster, even if it is currently dead.
func (n Node) LeaveRequested() bool { return n.Status == NodeDraining || n.DiedLeaving }

// WithClusterFields returns n, a node's report about itself, with the fields that the cluster
// manages copied from old.
func (n Node) WithClusterFields(old Node) Node {
	n.Status = old.Status
	n.Reason = old.Reason
	n.Since = old.Since
	n.Joined = old.Joined
	n.Index = old.Index
	n.DrainDeadline = old.DrainDeadline
	n.DiedLeaving = old.DiedLeaving
	n.Labels = old.Labels
	n.Rebooting = old.Rebooting
	n.SharesVolumes = old.SharesVolumes
	n.VolumesUnknown = old.VolumesUnknown
	n.AbandonData = old.AbandonData
	n.MemoryMiB = old.MemoryMiB // see ReportMemory
	n.Impaired = old.Impaired
	n.SilentSince = old.SilentSince
	return n
}

// AddressConflicts returns the other nodes that have an address of n and are neither dead nor left.
func (s *State) AddressConflicts(n Node) []Node {
	return filter(s.Nodes, func(o Node) bool {
		return o.ID != n.ID && (o.RaftAddr == n.RaftAddr || o.APIAddr == n.APIAddr) && !o.Status.gone()
	})
}

// ZoneLabel is the node label for zones. A service's containers are spread across zones first, and
// then across the nodes of each zone.
const ZoneLabel = "zone"

// MaxLabels limits the labels of a node.
const MaxLabels = 32

// encodeLabels returns the stored form of labels: K=V,K=V, sorted by key.
func encodeLabels(labels map[string]string) string {
	var all []string
	for _, k := range sortedKeys(labels) {
		all = append(all, k+"="+labels[k])
	}
	return strings.Join(all, ",")
}

// LabelSet returns the labels of a node.
func (n Node) LabelSet() map[string]string {
	out := map[string]string{}
	for pair := range strings.SplitSeq(n.Labels, ",") {
		if k, v, ok := strings.Cut(pair, "="); ok {
			out[k] = v
		}
	}
	return out
}

// Zone returns the node's failure domain for spreading. A node without a zone label is its own
// zone.
func (n Node) Zone() string {
	if zone, ok := n.LabelSet()[ZoneLabel]; ok {
		return ZoneLabel + "=" + zone
	}
	return n.ID
}

// Matches reports whether a node has the labels that a spec requires.
func (n Node) Matches(s appspec.Spec) bool {
	if len(s.Nodes) == 0 {
		return true
	}
	labels := n.LabelSet()
	for k, v := range s.Nodes {
		if have, ok := labels[k]; !ok || have != v {
			return false
		}
	}
	return true
}

// MissingLabels returns the labels that a spec requires, as "K=V K=V", if no member has them all.
// Otherwise it returns "".
func (s *State) MissingLabels(spec appspec.Spec) string {
	if slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Status != NodeLeft && n.Matches(spec) }) {
		return ""
	}
	return strings.ReplaceAll(encodeLabels(spec.Nodes), ",", " ")
}
