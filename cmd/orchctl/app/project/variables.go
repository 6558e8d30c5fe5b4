package project

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
)

// addVariables sorts the project's variables into those that are deleted and those that stay.
func (p *downPlan) addVariables(all []selection.ServiceVariables) {
	p.Variables, p.KeptVariables = []selection.ServiceVariables{}, []selection.ServiceVariables{}
	for _, v := range all {
		if v.Kept && !p.dropsKeptEnv {
			p.KeptVariables = append(p.KeptVariables, v)
		} else {
			p.Variables = append(p.Variables, v)
		}
	}
}

func countVariables(all []selection.ServiceVariables) string {
	n := 0
	for _, v := range all {
		n += len(v.Names)
	}
	return cli.Plural(n, "variable")
}

// deleteVariables deletes the kept variables, unless there is one that the plan has not named.
func (a invocation) deleteVariables(cmd *cobra.Command, plan downPlan) error {
	return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
		current, err := selection.ProjectVariables(ctx, c, a.Project.ProjectInfo)
		if err != nil {
			return err
		}
		for _, v := range current {
			wasNamed := slices.ContainsFunc(plan.Variables, func(named selection.ServiceVariables) bool {
				return named.Service == v.Service && slices.Equal(named.Names, v.Names)
			})
			if !wasNamed || !v.Absent {
				return fmt.Errorf("service %s has changed meanwhile, so no variable is deleted: repeat the command",
					v.Service)
			}
		}
		return c.DropKeptEnv(ctx, plan.Project)
	})
}

// readProject returns the zero value for a project that does not exist.
func readProject(ctx context.Context, c *api.Client, name string) (api.ProjectInfo, error) {
	list, err := c.Projects(ctx)
	if i := slices.IndexFunc(list, func(p api.ProjectInfo) bool { return p.Name == name }); i >= 0 {
		return list[i], err
	}
	return api.ProjectInfo{}, err
}

// listDeletedVariables prints and returns the variables that go with a project.
func (a Commands) listDeletedVariables(
	ctx context.Context, c *api.Client, p api.ProjectInfo,
) ([]selection.ServiceVariables, error) {
	all, err := selection.ProjectVariables(ctx, c, p)
	for _, v := range all {
		fmt.Fprintf(a.Stderr, "  delete %s\n", v)
	}
	return all, err
}

// confirmProjectVariables names the variables that 'project rm' deletes, and asks only in a terminal.
func (a Commands) confirmProjectVariables(
	ctx context.Context, cmd *cobra.Command, c *api.Client, name string,
) ([]selection.ServiceVariables, error) {
	p, err := readProject(ctx, c, name)
	willBeRefused := p.Name == "" || len(p.Services)+len(p.Volumes) > 0
	if err != nil || willBeRefused {
		return nil, err
	}

	all, err := selection.ProjectVariables(ctx, c, p)
	if err != nil || len(all) == 0 {
		return nil, err
	}

	question := fmt.Sprintf("Remove project %s, and delete %s? This cannot be undone.", name, countVariables(all))
	yes, _ := cmd.Flags().GetBool("yes")
	if !yes && !cli.StdinIsTerminal(cmd) { // scripts from when 'down' deleted them pass no --yes
		for _, v := range all {
			fmt.Fprintf(a.Stderr, "warning: removing project %s deletes %s\n", name, v)
		}
		return all, nil
	}

	for _, v := range all {
		fmt.Fprintf(a.Stderr, "  delete %s\n", v)
	}

	return all, a.Confirm(cmd, yes, question)
}
