package access

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// Token returns 'orchctl show'.
func (a Commands) Token() *cobra.Command {
	var quiet bool
	var ttl time.Duration
	var uses int

	print := func(t api.JoinToken) error {
		problem := tokenProblem(t.Uses, t.Expires)
		if quiet && problem != "" {
			return fmt.Errorf("the token is no longer valid: %s; create a new one with 'orchctl token rotate'", problem)
		}

		if quiet {
			_, err := fmt.Fprintln(a.Stdout, t.Token)
			return err
		}
		if problem != "" {
			return a.PrintResult(t, "The token is no longer valid: %s. Create a new one with 'orchctl token rotate'.", problem)
		}
		return a.PrintResult(t, "%s", JoinInstructions(t))
	}

	show := &cobra.Command{
		Use: "show", Short: "Show the join token and the command to add a node", Args: cobra.NoArgs,
		Example: "  orchctl token show\n  orchctl token show -q > token",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			t, err := c.JoinToken(ctx)
			if err != nil {
				return err
			}
			return print(t)
		}),
	}

	rotate := &cobra.Command{
		Use: "rotate", Short: "Create a new join token and invalidate the old one", Args: cobra.NoArgs,
		Example: "  orchctl token rotate\n  orchctl token rotate --ttl 1h --uses 1",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			t, err := c.NewJoinToken(ctx, ttl, uses)
			if err != nil {
				return err
			}
			return print(t)
		}),
	}

	rotate.Flags().DurationVar(&ttl, "ttl", 24*time.Hour, "How long the token is valid (at most 30d)")
	rotate.Flags().IntVar(&uses, "uses", 16, "Number of nodes that can join with the token")

	cmd := &cobra.Command{Use: "token", Short: "Manage the join token", Example: "  orchctl token show"}
	for _, c := range []*cobra.Command{show, rotate} {
		c.Flags().BoolVarP(&quiet, "quiet", "q", false, "Print only the token")
		cmd.AddCommand(c)
	}

	return cmd
}

// tokenProblem returns why a join token admits no more nodes, or "" if it is valid.
func tokenProblem(uses int, expires time.Time) string {
	switch {
	case uses == 0:
		return "it is used up"
	case time.Now().After(expires):
		return "it expired at " + cli.FormatTime(expires)
	}
	return ""
}

// JoinInstructions says how to add a node with a valid token.
func JoinInstructions(t api.JoinToken) string {
	return fmt.Sprintf("To add a node, start orchd on it and run:\n\n  orchctl join %s --token %s\n\n"+
		"Keep the token secret. It admits %s until %s; 'orchctl token rotate' creates a new one.",
		t.Addr, t.Token, cli.Plural(t.Uses, "node"), cli.FormatTime(t.Expires))
}
