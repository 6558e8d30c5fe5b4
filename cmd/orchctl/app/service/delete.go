package service

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/app/deployment"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
)

// Delete returns 'orchctl delete'.
func (a Commands) Delete() *cobra.Command {
	var yes, discardFiles bool
	cmd := &cobra.Command{
		Use: "delete SERVICE…", Short: "Drain and remove services, keeping their volumes", Args: cobra.MinimumNArgs(1),
		SuggestFor: []string{"rm"},
		Long: `Drain and remove services, keeping their volumes. If one cannot be removed, the others still
are, and the command fails. No new backups of their volumes are made, and none is deleted.
Their project keeps the variables of 'orchctl env set'. A service without a project loses them.

On a terminal, the command asks for confirmation unless you pass --yes. Without a terminal,
such as in a script, it does not ask.`,
		Example: "  orchctl delete acts\n  orchctl delete web db --yes",
	}

	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not prompt for confirmation")
	apply.AddDiscardFilesFlag(cmd, &discardFiles)

	rule := selection.Rule{Args: selection.AllArgs, Changes: true, Destroys: selection.Always}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		if err := a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			if err := WarnOfLostBackups(ctx, a.Stderr, c, args...); err != nil {
				return err
			}
			deployment.WarnOfLostWayBack(ctx, a.Stderr, c, args)
			return a.reportVariables(ctx, c, args)
		}); err != nil {
			return err
		}

		if !discardFiles { // each service has its own timeout
			if err := a.WithClient(cmd, func(_ context.Context, c *api.Client) error {
				return apply.CheckRemoval(cmd.Context(), a.Session, c, args)
			}); err != nil {
				return err
			}
		}

		if cli.StdinIsTerminal(cmd) { // scripts are not prompted, and do not need --yes
			question := fmt.Sprintf("Remove service %s and all its containers?", args[0])
			if len(args) > 1 {
				question = fmt.Sprintf("Remove services %s and all their containers?", strings.Join(args, ", "))
			}
			if err := a.Confirm(cmd, yes, question); err != nil {
				return err
			}
		}

		deployment.GroupChanges(cmd, fsm.CommandRemove, "")
		return a.ForEachService(cmd, args, func(ctx context.Context, c *api.Client, name string) error {
			unchanged, err := c.RunChange(ctx, func(ctx context.Context) error { return c.Delete(ctx, name) })
			if err != nil {
				return err
			}
			return a.PrintState(unchanged, map[string]string{"deleted": name},
				"service %s is draining; it will be removed when its last request has finished", name)
		})
	})
}

// reportVariables says what becomes of the variables of services that are removed.
func (a invocation) reportVariables(ctx context.Context, c *api.Client, services []string) error {
	all, err := selection.ReadVariables(ctx, c)
	for _, v := range all {
		switch {
		case v.Absent || !slices.Contains(services, v.Service):
		case v.Kept:
			fmt.Fprintf(a.Stderr, "note: project %s keeps %s\n", v.Project, v)
		default:
			fmt.Fprintln(a.Stderr, "warning:", v.LossWarning())
		}
	}
	return err
}

// WarnOfLostBackups prints which backups end when services are removed.
func WarnOfLostBackups(ctx context.Context, stderr io.Writer, c *api.Client, services ...string) error {
	losses, err := c.BackupLosses(ctx, nil, services)
	for _, loss := range losses {
		fmt.Fprintln(stderr, "warning:", loss)
	}
	return err
}
