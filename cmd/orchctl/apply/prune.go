package apply

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
	"orch/fsm/appspec"
)

// namesInFile returns the cluster's names for the services of a file, including the skipped ones.
func namesInFile(specs []appspec.Spec, skipped []string) (inFile []string) {
	for _, s := range specs {
		inFile = append(inFile, s.Name)
	}
	for _, name := range skipped { // every spec has the separated names of its whole project
		inFile = append(inFile, cmp.Or(specs[0].Separated.Services[name], name))
	}
	return inFile
}

// planDeletions returns the plans for the services that --prune deletes. Like Compose's
// --remove-orphans, it keeps the skipped services, which are still in the file.
func (a *applier) planDeletions(specs []appspec.Spec, skipped []string) (plans []Result, err error) {
	inFile := namesInFile(specs, skipped)
	ctx, cancel := a.requestContext()
	defer cancel()

	status, err := a.client.Status(ctx)
	if err != nil {
		return nil, err
	}

	for _, name := range cli.ServiceNames(status) {
		if slices.Contains(inFile, name) {
			continue
		}

		spec, err := a.client.Spec(ctx, name, 0)
		switch {
		case errors.Is(err, fsm.ErrNoSuchService): // deleted in the meantime
		case err != nil:
			return nil, fmt.Errorf("service %s: %w", name, err)
		case spec.Project == specs[0].Project:
			plan := api.Plan{Service: name, Changes: []api.Change{}, Rows: []api.PlanRow{}, Base: 1}
			plans = append(plans, Result{Plan: plan, Dropped: true, nameInFile: spec.NameInFile()})
		}
	}

	return plans, nil
}

// warnOfPrunedWayBack says that no rollback brings back what --prune deletes.
func (a *applier) warnOfPrunedWayBack(plans []Result) {
	var pruned []string
	for _, p := range plans {
		if p.Dropped {
			pruned = append(pruned, p.Service)
		}
	}
	if len(pruned) == 0 || len(a.deployments) == 0 || a.target().isDisposable() {
		return
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	// --prune takes one project. A cluster below fsm.DeploymentLevel has no deployments to lose.
	list, _ := a.client.Deployments(ctx, a.deployments[0].project)
	if slices.ContainsFunc(list, api.DeploymentInfo.HasWayBack) {
		a.warnOfData("deleting %s ends the way back to each deployment that has it, except for a rollback with data; "+
			"to keep it, apply without --prune", strings.Join(pruned, ", "))
	}
}
