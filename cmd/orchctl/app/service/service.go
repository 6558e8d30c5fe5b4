// Package service has the commands that show, scale, stop, restart and remove services, change their
// variables, and list events. Package apply creates and updates them, and package deployment rolls them back.
package service

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/app/deployment"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

type invocation struct{ selection.Invocation }

// Delete returns 'orchctl delete'.
func (a Commands) Delete() *cobra.Command {
	var yes bool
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

// Scale returns 'orchctl scale'.
func (a Commands) Scale() *cobra.Command {
	cmd := &cobra.Command{
		Use: "scale SERVICE N|auto", Short: "Set the number of replicas, or return to autoscaling", Args: checkScaleArgs,
		Example: "  orchctl scale acts 5\n  orchctl scale acts auto",
	}

	rule := selection.Rule{Args: 1, Changes: true, NextArg: []string{"auto"}}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		count := 0
		if args[1] != "auto" {
			n, err := strconv.Atoi(args[1])
			if err != nil || n < 1 {
				return fmt.Errorf("invalid replica count %q: expected a number of at least 1, or auto; use 'orchctl stop' to run no containers",
					args[1])
			}
			count = n
		}

		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			unchanged, err := c.RunChange(ctx, func(ctx context.Context) error { return c.Scale(ctx, args[0], count) })
			if err != nil {
				return err
			}
			result := map[string]string{"service": args[0], "scale": args[1]}
			if count == 0 {
				return a.PrintState(unchanged, result, "service %s is autoscaled", args[0])
			}
			return a.PrintState(unchanged, result, "service %s is set to %s", args[0], cli.Plural(count, "replica"))
		})
	})
}

// checkScaleArgs recognizes SERVICE=N, which is how Compose and Swarm scale.
func checkScaleArgs(cmd *cobra.Command, args []string) error {
	for _, arg := range args {
		if service, count, found := strings.Cut(arg, "="); found {
			return fmt.Errorf("unexpected argument %q: write one service and its number with a space, "+
				"as in 'orchctl scale %s %s'",
				arg, fsm.CommandArgument(service, "SERVICE"), fsm.CommandArgument(count, "N"))
		}
	}
	return cobra.ExactArgs(2)(cmd, args)
}

// WarnOfLostBackups prints which backups end when services are removed.
func WarnOfLostBackups(ctx context.Context, stderr io.Writer, c *api.Client, services ...string) error {
	losses, err := c.BackupLosses(ctx, nil, services)
	for _, loss := range losses {
		fmt.Fprintln(stderr, "warning:", loss)
	}
	return err
}

// Service offers the service commands under the names that Docker users expect.
func (a Commands) Service() *cobra.Command {
	return cli.ParentCommand("service", "Manage services (ls, rm)",
		cli.AsSubcommand(a.List(), "service", "ls", "list"),
		cli.AsSubcommand(a.Delete(), "service", "rm", "remove", "delete"))
}
