package fsm

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// ZoneLabel is the label by which containers of a service are spread, before they are over the
// nodes of one zone.
const ZoneLabel = "zone"

// MaxLabels of one node.
const MaxLabels = 32

// LabelNode gives a node labels, and takes others away: containers of services that ask for one go
// to the nodes that have it.
type LabelNode struct {
	ID   string            `json:"id" level:"8"`
	Set  map[string]string `json:"set,omitempty"`
	Drop []string          `json:"drop,omitempty"`
	By   string            `json:"by,omitempty"`
}

// Kind of the command.
func (LabelNode) Kind() Kind { return KindLabelNode }

func (c LabelNode) author() string { return c.By }

func (c LabelNode) apply(d *draft) (any, error) {
	i, ok := findNode(d.Nodes, c.ID)
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, c.ID)
	}
	labels := d.Nodes[i].LabelSet()
	for _, k := range c.Drop {
		delete(labels, k)
	}
	for k, v := range c.Set {
		labels[k] = v
	}
	if len(labels) > MaxLabels {
		return nil, fmt.Errorf("%w: %d labels of node %s; at most %d", ErrOutOfRange, len(labels), c.ID, MaxLabels)
	}
	text := encodeLabels(labels)
	if text == d.Nodes[i].Labels {
		return nil, nil
	}
	d.Nodes = slices.Clone(d.Nodes)
	d.Nodes[i].Labels, d.Nodes[i].Index = text, d.index
	d.addEvent("node-labelled", "", 0, c.ID, text)
	return nil, nil
}

// encodeLabels is how a node keeps them: K=V,K=V by name.
func encodeLabels(labels map[string]string) string {
	var all []string
	for _, k := range sortedKeys(labels) {
		all = append(all, k+"="+labels[k])
	}
	return strings.Join(all, ",")
}

// LabelSet are the labels of a node.
func (n Node) LabelSet() map[string]string {
	out := map[string]string{}
	for _, pair := range strings.Split(n.Labels, ",") {
		if k, v, ok := strings.Cut(pair, "="); ok {
			out[k] = v
		}
	}
	return out
}

// Zone is where a node is, as far as spreading goes: a node that nobody has labelled is a zone of
// its own.
func (n Node) Zone() string {
	if zone, ok := n.LabelSet()[ZoneLabel]; ok {
		return ZoneLabel + "=" + zone
	}
	return n.ID
}

// Takes says whether containers of a service may be on a node.
func (s Spec) Takes(n Node) bool {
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

var (
	labelRE = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._/-]{0,61}[A-Za-z0-9])?$`)
	valueRE = regexp.MustCompile(`^([A-Za-z0-9]([A-Za-z0-9._/-]{0,61}[A-Za-z0-9])?)?$`)
)

// GoodLabel says whether a node can have that label.
func GoodLabel(k, v string) bool { return labelRE.MatchString(k) && valueRE.MatchString(v) }

// checkNodes finds what is wrong with what a spec asks of its nodes.
func (s Spec) checkNodes(check func(ok bool, key string, value any, want string)) {
	for _, k := range sortedKeys(s.Nodes) {
		check(GoodLabel(k, s.Nodes[k]), "nodes."+k, fmt.Sprintf("%q", s.Nodes[k]), "a label as 'orchctl label' gives it, for example disk: ssd")
	}
	check(s.Scale.PerNode >= 0, "scale.per_node", s.Scale.PerNode, "1 or more; leave it out for no limit")
}
