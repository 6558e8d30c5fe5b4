package control

import (
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
)

// labelMismatches are the nodes that do not have the labels that a service asks for.
func labelMismatches(v *fsm.State) map[nodeService]bool {
	out := map[nodeService]bool{}
	for _, sv := range v.Services {
		for _, n := range v.Nodes {
			if !sv.Spec.Takes(n) {
				out[nodeService{n.ID, sv.Name}] = true
			}
		}
	}
	return out
}

// violatesLabels says whether a row is on a node that its service does not ask for, while there is one
// that it does. What has a volume stays with its data.
func violatesLabels(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	if sv.Spec.Takes(n) || hasData(v, sv.Spec) {
		return false
	}
	return slices.ContainsFunc(v.Nodes, func(o fsm.Node) bool {
		return o.Status == fsm.NodeAlive && !o.Leaving() && sv.Spec.Takes(o)
	})
}

// noNodeReason says what a service waits for that has no node to go to.
func noNodeReason(s fsm.Spec) string {
	if len(s.Nodes) == 0 {
		return "it waits for a node that is alive and not drained: start one, or 'orchctl undrain' one"
	}
	var want []string
	for k, v := range s.Nodes {
		want = append(want, k+"="+v)
	}
	slices.Sort(want)
	return fmt.Sprintf("it waits for a node that is alive, not drained and labelled %s: start one, or 'orchctl label' one", strings.Join(want, " "))
}
