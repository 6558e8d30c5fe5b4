package apply

import (
	"fmt"
	"slices"
	"strings"

	"orch/cmd/orchctl/cli/selection"
	"orch/fsm/appspec"
)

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
