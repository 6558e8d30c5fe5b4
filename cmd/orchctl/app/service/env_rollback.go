package service

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/selection"
)

func (a Commands) envRollback() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rollback", Short: "Undo the project's last env command", Args: cobra.NoArgs,
		Long: `Return the values that the project's last env command has replaced or removed, and remove the
variables that it has added, with a rolling update. The code stays as it is.

A second rollback undoes the first. A change by 'orchctl postgres password' cannot be undone.`,
		Example: "  orchctl env rollback\n  orchctl env rollback -p shop",
	}
	e := newEnvChange(cmd)
	e.addWaits(cmd)
	e.discardFiles = true
	rule := selection.Rule{Changes: true, Whole: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, _ []string) error {
		e.Session, e.request.Project = a.Session, a.Project.Name
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error { return e.run(ctx, c, e.sendRollback) })
	})
}

func (e *envChange) sendRollback(ctx context.Context, c *api.Client) (envResult, error) {
	done, err := c.RollBackEnv(ctx, e.request.Project, e.request.Why)
	if err != nil {
		return envResult{}, err
	}
	if done.Redone {
		fmt.Fprintln(e.Stderr, "warning: the last env command was itself a rollback, so this returns the values "+
			"that it had undone")
	}
	for _, database := range done.Databases {
		fmt.Fprintf(e.Stderr, "note: database %s is attached by its earlier URL; if its password has changed since, "+
			"run 'orchctl postgres password %[1]s'\n", database)
	}
	return envResult{verb: "rolled back", names: done.Variables, changes: done.Services}, nil
}
