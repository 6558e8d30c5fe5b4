package plan

import (
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// rolledBackWarning warns of a return to a deployment that was itself rolled back, or returns "".
func rolledBackWarning(v *fsm.State, h fsm.ProjectHistory, to fsm.Deployment, now Now) string {
	by := v.RolledBackBy(h.Project, to)
	if by == 0 {
		return ""
	}
	warning := fmt.Sprintf("deployment %d was rolled back by deployment %d, and this deploys it again", to.Number, by)
	for _, d := range slices.Backward(h.Deployments) {
		if d.Number >= to.Number || d.Result() != fsm.Good || v.RolledBackBy(h.Project, d) != 0 {
			continue
		}
		if w := v.WayBack(h.Project, d, now.Cluster); w.CodeErr == nil && !w.Steps.Idle() {
			return fmt.Sprintf("%s; to go further back, pass --to %d", warning, d.Number)
		}
	}
	return fmt.Sprintf("%s; 'orchctl history -p %s' lists the others for --to", warning, h.Project)
}

// variablesWarning warns that a rollback does not undo the latest change, if 'orchctl env' has made that.
func variablesWarning(v *fsm.State, h fsm.ProjectHistory) string {
	for _, d := range slices.Backward(h.Deployments) {
		if d.IsRemoval() || d.Request.Command == fsm.CommandRestart {
			continue
		}
		if d.Request.Command != fsm.CommandEnv || d.Result() == fsm.Failed { // a failed one has undone itself
			return ""
		}
		remedy := "change them with 'orchctl env set' or 'orchctl env unset'"
		if isUndoneByEnvRollback(v, h.Project, d) {
			remedy = fmt.Sprintf("undo it with 'orchctl env rollback -p %s', or remove one with 'orchctl env unset'",
				h.Project)
		}
		return fmt.Sprintf("the latest change was of variables (deployment %d), and they stay as they are: %s",
			d.Number, remedy)
	}
	return ""
}

// isUndoneByEnvRollback reports whether 'env rollback' would undo a deployment, which was not itself such an undo.
func isUndoneByEnvRollback(v *fsm.State, project string, d fsm.Deployment) bool {
	undo, kept := v.EnvUndo(project)
	newPassword := slices.ContainsFunc(undo.Services, func(r fsm.ReplacedEnv) bool { return r.NewPasswordOf != "" })
	return kept && undo.Request == d.Request.ID && !undo.Rollback && !newPassword
}

// removedServicesWarning matters most after a rename, when a rollback leaves a service running under neither name.
func removedServicesWarning(services []string) string {
	if len(services) == 0 {
		return ""
	}
	return fmt.Sprintf("service %s will be down after the rollback, until you apply that deployment's file",
		strings.Join(services, ", "))
}

// warn adds a warning, unless it is empty.
func (p *ProjectRollbackPlan) warn(warning string) {
	if warning != "" {
		p.Warnings = append(p.Warnings, warning)
	}
}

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
