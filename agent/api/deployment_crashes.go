package api

import (
	"slices"
	"strings"

	"orch/fsm"
)

// noteCrashesAfterRollback gives the latest deployment a reason, if it is a rollback that has left services crashing.
// Its outcome is only that of its rollouts, which says nothing about the services that it has not changed.
func noteCrashesAfterRollback(v *fsm.State, project string, list []DeploymentInfo, now int64) {
	if len(list) == 0 || list[0].RollbackType() != fsm.RollbackOfCode || list[0].Outcome != fsm.Good {
		return
	}
	var crashing []string
	for _, sv := range v.ProjectServices(project) {
		crashes := func(c fsm.Container) bool { return ContainerState(v, sv, c, now) == StateCrashing }
		if slices.ContainsFunc(v.Rows(sv.Name), crashes) {
			crashing = append(crashing, sv.Name)
		}
	}
	if len(crashing) > 0 {
		list[0].Reason = "its revisions are rolled out, but these services are crashing: " + strings.Join(crashing, ", ")
	}
}
