package fsm

import (
	"fmt"
	"slices"
)

// InitCluster is the first command of every log. It sets the cluster's ID and credentials.
type InitCluster struct {
	ClusterID string     `json:"cluster_id"`
	Authority *Authority `json:"authority,omitempty"`
	Gossip    *GossipKey `json:"gossip,omitempty"`
	Token     *JoinToken `json:"token,omitempty"`
	By        string     `json:"by,omitempty"`
	// Level is the initial state level. It can be the newest, because there are no other nodes yet.
	Level int `json:"level,omitempty"`
}

// Note adds an event and changes nothing else. The proposer chooses ID so that a repeated note is
// recorded once. Notes without an ID are not deduplicated.
type Note struct {
	ID      string    `json:"id"`
	What    string    `json:"kind"`
	Service string    `json:"service,omitempty"`
	Number  int       `json:"number,omitempty"`
	Node    string    `json:"node,omitempty"`
	Reason  string    `json:"reason,omitempty"`
	Code    CauseCode `json:"code,omitempty" level:"19"`
	By      string    `json:"by,omitempty"`
}

// SetLevel raises the level. Seen is the index of the state in which every node was found to
// support it. A node that joined or changed since then may run an older release.
type SetLevel struct {
	Level int    `json:"level"`
	Seen  uint64 `json:"seen"`
	By    string `json:"by,omitempty"`
}

// CompareStates marks the log index at which the nodes hash their states. The hashes are not in the log.
type CompareStates struct {
	At int64 `json:"at" level:"20"` // timestamp, ms
}

// Kind implements Command.
func (InitCluster) Kind() Kind   { return KindInitCluster }
func (Note) Kind() Kind          { return KindNote }
func (SetLevel) Kind() Kind      { return KindSetLevel }
func (CompareStates) Kind() Kind { return KindCompareStates }

func (c InitCluster) author() string { return c.By }
func (ne Note) author() string       { return ne.By }
func (l SetLevel) author() string    { return l.By }

func (c InitCluster) apply(d *draft) (any, error) {
	switch {
	case d.ClusterID == c.ClusterID:
		return nil, nil
	case d.ClusterID != "":
		return nil, fmt.Errorf("%w: this is cluster %s, not %s", ErrForeign, d.ClusterID, c.ClusterID)
	}
	d.ClusterID, d.Level = c.ClusterID, max(d.Level, c.Level)
	c.initTrust(d)
	d.addEvent("cluster-made", "", 0, "", c.ClusterID)
	return nil, nil
}

func (ne Note) apply(d *draft) (any, error) {
	if n := len(ne.ID) + len(ne.What) + len(ne.Service) + len(ne.Node); n > MaxReason {
		return nil, fmt.Errorf("%w: the names in the note are %d bytes long, and the limit is %d", ErrOutOfRange, n, MaxReason)
	}
	if slices.ContainsFunc(d.Events, func(e Event) bool { return ne.ID != "" && e.ID == ne.ID }) {
		return nil, nil
	}
	d.addCausedEvent(Event{Kind: ne.What, Service: ne.Service, Number: ne.Number, Node: ne.Node, ID: ne.ID},
		ne.Code, ne.Reason)
	return nil, nil
}

func (l SetLevel) apply(d *draft) (any, error) {
	if l.Level <= d.AtLevel() {
		return nil, nil
	}

	for _, n := range d.Nodes {
		if n.Index > l.Seen {
			return nil, fmt.Errorf("%w: node %s", ErrStale, n.ID)
		}
	}

	if d.AtLevel() < VolumeLevel && l.Level >= VolumeLevel {
		d.Nodes = slices.Clone(d.Nodes)
		for i := range d.Nodes {
			d.Nodes[i].VolumesUnknown = true
		}
	}

	if d.AtLevel() < ProjectLevel && l.Level >= ProjectLevel {
		d.addExistingProjects()
	}
	if d.AtLevel() < DeploymentLevel && l.Level >= DeploymentLevel {
		d.recordExistingProjects()
	}

	d.Level = l.Level
	d.Services = slices.Clone(d.Services)
	for i := range d.Services { // while its first revision is still known
		if s := &d.Services[i]; s.Added == 0 {
			s.Added = s.createdAt()
		}
		d.updateSize(&d.Services[i])
	}

	d.assignAddresses()
	d.syncImages()
	d.trackVolumes()
	d.addEvent("level-raised", "", 0, "", fmt.Sprintf("every node knows level %d", l.Level))
	return nil, nil
}

// apply checks nothing, so that a node takes part whatever is wrong with its state.
func (c CompareStates) apply(d *draft) (any, error) {
	d.ComparedAt = c.At
	return nil, nil
}
