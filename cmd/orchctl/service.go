package main

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"orch/agent/api"
)

func (a *app) deleteCommand() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "delete SERVICE", Short: "Drain and remove a service, keeping its volumes", Args: cobra.ExactArgs(1),
		SuggestFor: []string{"rm"},
		Long: `Drain and remove a service, keeping its volumes.

On a terminal, the command asks for confirmation unless you pass --yes. Without a terminal,
such as in a script, it does not ask.`,
		Example: "  orchctl delete acts\n  orchctl delete acts --yes",
		RunE: func(cmd *cobra.Command, args []string) error {
			if stdinIsTerminal(cmd) { // scripts are not prompted, and do not need --yes
				if err := a.confirm(cmd, yes, fmt.Sprintf("Remove service %s and all its containers?", args[0])); err != nil {
					return err
				}
			}
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				if err := c.Delete(ctx, args[0]); err != nil {
					return err
				}
				return a.printResult(map[string]string{"deleted": args[0]},
					"service %s is draining; it will be removed when its last request has finished", args[0])
			})
		},
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not prompt for confirmation")
	return cmd
}

func (a *app) scaleCommand() *cobra.Command {
	return &cobra.Command{
		Use: "scale SERVICE N|auto", Short: "Set the number of replicas, or return to autoscaling", Args: cobra.ExactArgs(2),
		Example: "  orchctl scale acts 5\n  orchctl scale acts auto",
		RunE: func(cmd *cobra.Command, args []string) error {
			count := 0
			if args[1] != "auto" {
				n, err := strconv.Atoi(args[1])
				if err != nil || n < 1 {
					return fmt.Errorf("invalid replica count %q: expected a number of at least 1, or auto; use 'orchctl stop' to run no containers",
						args[1])
				}
				count = n
			}
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				if err := c.Scale(ctx, args[0], count); err != nil {
					return err
				}
				result := map[string]string{"service": args[0], "scale": args[1]}
				if count == 0 {
					return a.printResult(result, "service %s is autoscaled", args[0])
				}
				return a.printResult(result, "service %s is set to %s", args[0], plural(count, "replica"))
			})
		},
	}
}
