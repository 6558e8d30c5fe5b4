package apply

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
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

// PrunedVariables are the variables that 'orchctl env' has given a service which --prune removes.
type PrunedVariables struct {
	Names []string `json:"names"`
	// Kept is false if the cluster cannot keep them yet.
	Kept bool `json:"kept"`
	// CopyCommands give them to a new service, which may be the same one under another name.
	CopyCommands []string `json:"copy_commands,omitempty"`
}

// addPrunedVariables completes the plans of deletions. plans are those of specs.
func (a *applier) addPrunedVariables(specs []appspec.Spec, plans, deletions []Result) error {
	if len(deletions) == 0 {
		return nil
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	all, err := selection.ReadVariables(ctx, a.client)
	for _, old := range all {
		i := slices.IndexFunc(deletions, func(p Result) bool { return p.Service == old.Service })
		if i < 0 || old.Absent {
			continue
		}

		pruned := &PrunedVariables{Names: old.Names, Kept: old.Kept}
		for j, spec := range specs {
			if plans[j].Base == 0 && lacksVariables(all, spec, old.Names) {
				command := fmt.Sprintf("orchctl env cp %s %s -p %s",
					deletions[i].nameInFile, spec.NameInFile(), spec.Project)
				pruned.CopyCommands = append(pruned.CopyCommands, command)
			}
		}

		deletions[i].Variables = pruned
	}

	return err
}

// lacksVariables reports whether a new service would start without one of these variables.
func lacksVariables(all []selection.ServiceVariables, spec appspec.Spec, names []string) bool {
	var has []string
	for _, v := range all {
		if v.Project == spec.Project && (v.Service == spec.Name || v.Service == spec.NameInFile()) {
			has = v.Names
		}
	}
	return slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(has, name) })
}

func (p planPrinter) printPrunedVariables() {
	v := p.Variables
	if v == nil {
		return
	}
	advice := "a new service starts without them; if it replaces this one, copy them first:"
	if v.Kept {
		p.detail("note", "the project keeps its variables: "+strings.Join(v.Names, ", "))
	} else {
		p.detail("warning", selection.ServiceVariables{Service: p.Service, Names: v.Names}.LossWarning())
		advice = "to give them to a new service, first apply without --prune, and run:"
	}
	if len(v.CopyCommands) > 0 {
		p.detail("warning", advice)
	}
	for _, command := range v.CopyCommands {
		fmt.Fprintln(p.w, "   ", command) // it is copied, so it stays whole
	}
}
