package service

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
)

// Scale returns 'orchctl scale'.
func (a Commands) Scale() *cobra.Command {
	cmd := &cobra.Command{
		Use: "scale SERVICE N|auto", Short: "Set the number of replicas, or return to autoscaling", Args: checkScaleArgs,
		Long: `Set the number of replicas. It holds through updates, until 'auto' returns to what the file says.

A Compose service takes any number, and a new deploy.replicas replaces it. A service with a range in
scale takes a number in that range. A volume that allows one writer keeps its service at one replica.`,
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
			if count != 0 {
				return a.PrintState(unchanged, result, "service %s is set to %s", args[0], cli.Plural(count, "replica"))
			}

			if spec, err := c.Spec(ctx, args[0], 0); err == nil && spec.Scale.Min == spec.Scale.Max {
				return a.PrintState(unchanged, result, "service %s is set to the %s of its file",
					args[0], cli.Plural(spec.Scale.Max, "replica"))
			}
			return a.PrintState(unchanged, result, "service %s is autoscaled", args[0])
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
