package service

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli/selection"
)

func (a Commands) envCopy() *cobra.Command {
	cmd := &cobra.Command{
		Use: "cp FROM TO", Short: "Copy the variables of one service to another", Args: cobra.ExactArgs(2),
		Long: `Copy the variables that 'orchctl env set' has given a service to another service of its project,
with a rolling update. They replace those of the same names; 'orchctl env rollback' undoes that.

FROM may have been removed. TO need not exist yet, if the directory's Compose file has it.`,
		Example: "  orchctl env cp web app",
	}
	e := newEnvChange(cmd)
	e.addWaits(cmd)
	apply.AddDiscardFilesFlag(cmd, &e.discardFiles)

	rule := selection.Rule{Args: 2, Changes: true, Destroys: selection.Always, Absent: selection.InFile}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		if len(args) < 2 || args[0] == args[1] {
			return fmt.Errorf("FROM and TO are both service %s: name two services", args[0])
		}
		e.request.From, e.request.Services = args[0], args[1:]
		if err := e.chooseProject(a, args); err != nil {
			return err
		}
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error { return e.run(ctx, c, e.sendCopy) })
	})
}

func (e *envChange) sendCopy(ctx context.Context, c *api.Client) (envResult, error) {
	all, err := selection.ReadVariables(ctx, c)
	if err != nil {
		return envResult{}, err
	}

	namesOf := func(service string) []string {
		for _, v := range all {
			isMeant := !v.Absent || v.Project == e.request.Project
			if v.Service == service && isMeant && (v.Project == e.project || v.Project == "") {
				return v.Names
			}
		}
		return nil
	}

	result := envResult{verb: "set", names: namesOf(e.request.From)}
	if e.request.Why == "" {
		e.request.Why = "copy from " + e.request.From
	}

	if result.changes, err = c.ChangeEnv(ctx, e.request); err != nil {
		return result, err
	}

	for _, change := range result.changes {
		for _, name := range namesOf(change.Service) {
			if change.Changed && slices.Contains(result.names, name) {
				fmt.Fprintf(e.Stderr, "warning: this replaces %s of service %s\n", name, change.Service)
			}
		}
	}

	return result, nil
}
