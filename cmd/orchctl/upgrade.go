package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"orch/agent/api"
)

func (a *app) upgradeCommand() *cobra.Command {
	var finish bool
	cmd := &cobra.Command{
		Use: "upgrade", Short: "Which release each node runs, and what is left to do for a newer one", Args: cobra.NoArgs,
		Long: `Which release each node runs, and what is left to do for a newer one.

Install the new release on one node after the other; the cluster goes on meanwhile, and any
node can go back to the release before. When every node runs the new one, --finish lets the
cluster use what is new in it. From then on the release before can not take part any more.`,
		Example: "  orchctl upgrade\n  orchctl upgrade --finish",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				s, err := c.Status(ctx)
				switch {
				case err != nil:
					return err
				case s.ClusterID == "":
					return api.ErrNotMember
				case s.Upgrade.Level == 0:
					return errors.New("this node runs an older release, which knows nothing of upgrades: install the new one here, or ask a node that runs it (--addr)")
				}
				if finish {
					u, err := c.FinishUpgrade(ctx)
					if err != nil {
						return err
					}
					return a.printResult(u, "the upgrade is finished: the cluster is at level %d", u.Level)
				}
				return a.print(struct {
					api.Upgrade
					Nodes []api.NodeInfo `json:"nodes"`
				}{s.Upgrade, s.Nodes}, func(w io.Writer) { upgradeTable(w, s) })
			})
		},
	}
	cmd.Flags().BoolVar(&finish, "finish", false, "let the cluster use what every node knows by now")
	return cmd
}

func upgradeTable(w io.Writer, s api.Status) {
	fmt.Fprintln(w, "NODE\tSTATUS\tVERSION\tLEVEL")
	for _, n := range s.Nodes {
		level := "-" // it does not answer
		if n.Level > 0 {
			level = fmt.Sprint(n.Level)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", n.ID, n.Status, n.Version, level)
	}
	fmt.Fprintln(w)
	printUpgradeSteps(w, s.Upgrade)
	if s.Upgrade.Finished() {
		fmt.Fprintf(w, "The cluster is at level %d, and uses all that its nodes know.\n", s.Upgrade.Level)
	}
}

// printUpgradeSteps says what is left to do, and nothing where that is nothing.
func printUpgradeSteps(w io.Writer, u api.Upgrade) {
	for _, line := range u.Waits {
		fmt.Fprintf(w, "The upgrade waits: %s.\n", line)
	}
	if !u.Finished() && len(u.Waits) == 0 {
		fmt.Fprintln(w, "Every node runs the new release: 'orchctl upgrade --finish' lets the cluster use what is new in it.")
	}
}
