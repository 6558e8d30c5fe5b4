package cluster

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// Upgrade returns 'orchctl upgrade'.
func (a Commands) Upgrade() *cobra.Command {
	var finish bool
	cmd := &cobra.Command{
		Use: "upgrade", Short: "Show the progress of an upgrade, or finish it", Args: cobra.NoArgs,
		Long: `Show each node's version and the remaining steps of an upgrade.

Install the new release on one node at a time. The cluster keeps running, and any node can
still be downgraded. When every node runs the new release, --finish enables its new features.
After that, nodes with the previous release can no longer take part.`,
		Example: "  orchctl upgrade\n  orchctl upgrade --finish",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			s, err := c.Status(ctx)
			switch {
			case err != nil:
				return err
			case s.ClusterID == "":
				return api.ErrNotMember
			}

			if finish {
				u, err := c.FinishUpgrade(ctx)
				if err != nil {
					return err
				}
				if u.Level == s.Upgrade.Level {
					return a.PrintUnchanged(u,
						"the upgrade finished earlier, and the cluster is at state level %d", u.Level)
				}
				return a.PrintResult(u, "upgrade finished: the cluster is at state level %d", u.Level)
			}

			return a.Print(struct {
				api.Upgrade
				Nodes []api.NodeInfo `json:"nodes"`
			}{s.Upgrade, s.Nodes}, func(w io.Writer) { upgradeTable(w, s) })
		}),
	}

	cmd.Flags().BoolVar(&finish, "finish", false, "Enable the features that all nodes now support")
	return cmd
}

func upgradeTable(w io.Writer, s api.Status) {
	fmt.Fprintln(w, "NODE\tSTATUS\tVERSION\tLEVEL")
	for _, n := range s.Nodes {
		level := "-" // the node is unreachable
		if n.Level > 0 {
			level = fmt.Sprint(n.Level)
		}
		cli.Fprintf(w, "%s\t%s\t%s\t%s\n", n.ID, n.Status, n.Version, level)
	}
	fmt.Fprintln(w)
	printUpgradeSteps(w, s.Upgrade)
	if s.Upgrade.Finished() {
		cli.Fprintf(w, "The cluster is at state level %d, the highest that its nodes support.\n", s.Upgrade.Level)
	}
}

// printUpgradeSteps prints the remaining steps of an upgrade, if there are any.
func printUpgradeSteps(w io.Writer, u api.Upgrade) {
	for _, line := range u.Waits {
		cli.Fprintf(w, "The upgrade is waiting: %s.\n", line)
	}
	if !u.Finished() && len(u.Waits) == 0 {
		fmt.Fprintln(w, "Every node runs the new release: run 'orchctl upgrade --finish' to enable its new features.")
	}
}
