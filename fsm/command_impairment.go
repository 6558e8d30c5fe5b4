package fsm

import (
	"fmt"
	"slices"
)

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
