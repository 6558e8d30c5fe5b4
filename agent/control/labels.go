package control

import (
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// labelMismatches returns the pairs of node and service for which the node lacks a required label.
func labelMismatches(v *fsm.State) map[nodeService]bool {
	out := map[nodeService]bool{}
	for _, sv := range v.Services {
		for _, n := range v.Nodes {
			if !n.Matches(sv.Spec) {
				out[nodeService{n.ID, sv.Name}] = true
			}
		}
	}
	return out
}

// violatesLabels reports whether a row's node lacks the labels that its service requires while
// another node has them. Rows with volumes stay with their data.
func violatesLabels(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	if n.Matches(sv.Spec) || hasData(v, sv.Spec) {
		return false
	}
	return slices.ContainsFunc(v.Nodes, func(o fsm.Node) bool {
		return o.Status == fsm.NodeAlive && !o.Leaving() && o.Matches(sv.Spec)
	})
}

// noNodeReason explains what a service is waiting for when no node can run it.
func noNodeReason(v *fsm.State, s appspec.Spec) string {
	if labels := v.MissingLabels(s); labels != "" {
		return fmt.Sprintf("no node has %s: change nodes in the spec, or run 'orchctl label NODE %[1]s'", labels)
	}
	if len(s.Nodes) == 0 {
		return "waiting for a node that is alive and not drained: start one, or run 'orchctl node undrain'"
	}
	var want []string
	for k, v := range s.Nodes {
		want = append(want, k+"="+v)
	}
	slices.Sort(want)
	return fmt.Sprintf("waiting for a node that is alive, not drained and labelled %s: start one, or run 'orchctl label'",
		strings.Join(want, " "))
}
