package plan

import (
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// deadNodeWarnings say which services need a dead node after a rollback with data. The rollback is not
// refused: it may be what repairs the other services.
func deadNodeWarnings(v *fsm.State, to fsm.Deployment, running []string) (warnings []string) {
	for _, r := range v.RevisionsToRun(to) {
		sv, _ := v.Service(r.Spec.Name)
		if !sv.StartPending && !slices.Contains(running, sv.Name) {
			continue
		}

		if nodes := deadNodesNeededBy(v, r.Spec); len(nodes) > 0 {
			warnings = append(warnings, fmt.Sprintf(
				"service %s needs node %s, which is dead and cannot confirm image %s: after the rollback, "+
					"a container that must run there waits until that node is back and has the image",
				sv.Name, strings.Join(nodes, ", "), r.Spec.Image))
		}
	}
	return warnings
}

// deadNodesNeededBy returns the dead nodes of the containers that wait for their volumes. Without any, it returns those
// that could run the service, if no other node can.
func deadNodesNeededBy(v *fsm.State, spec appspec.Spec) []string {
	_, waitsForVolume := v.RequiredVolume(spec)

	var withVolume, suitable []string
	hasLiveNode := false
	for _, n := range v.Nodes {
		if n.Status != fsm.NodeDead {
			hasLiveNode = hasLiveNode || mayRun(v, spec, n)
			continue
		}

		isOnNode := func(row fsm.Container) bool { return row.Node == n.ID }
		if waitsForVolume && slices.ContainsFunc(v.Rows(spec.Name), isOnNode) {
			withVolume = append(withVolume, n.ID)
		}

		n.Status = fsm.NodeAlive // once it is back
		if mayRun(v, spec, n) {
			suitable = append(suitable, n.ID)
		}
	}

	if len(withVolume) > 0 || hasLiveNode {
		return withVolume
	}
	return suitable
}
