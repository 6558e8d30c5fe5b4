package fsm

import (
	"slices"
	"strings"

	"orch/fsm/appspec"
)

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
	for _, pair := range strings.Split(n.Labels, ",") {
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
