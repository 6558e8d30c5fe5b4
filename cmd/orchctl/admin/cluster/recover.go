package cluster

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// Recover returns 'orchctl recover'.
func (a Commands) Recover() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "recover", Short: "Recover the cluster after a permanent loss of quorum", Args: cobra.NoArgs,
		Long: `Recover the cluster from the surviving nodes after a permanent loss of quorum.

The command shows what this node has on disk, which other nodes are reachable, and what would
be lost. After confirmation this node becomes the leader, reachable nodes follow it, and
unreachable nodes are excluded. Containers keep serving throughout.

If the lost nodes can be restarted, do that instead, because it loses no data.`,
		Example: "  orchctl recover          # show the plan, and ask\n  orchctl recover --yes    # do not ask",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				p, err := c.Recovery(ctx)
				if err != nil {
					return err
				}
				if p.Refused != "" {
					return fmt.Errorf("node %s (term %d, index %d): %s", p.Node, p.Position.Term, p.Position.Index,
						p.Refused)
				}

				if a.Output == "table" || !yes {
					if err := a.Print(p, func(w io.Writer) { recoveryTable(w, p) }); err != nil {
						return err
					}
				}

				if err := a.Confirm(cmd, yes, "Recover the cluster from this node?"); err != nil {
					return err
				}

				p, err = c.Recover(ctx, api.RecoverRequest{ClusterID: p.ClusterID, Term: p.Position.Term, Index: p.Position.Index})
				if err != nil {
					return err
				}

				return a.PrintResult(p,
					"\nRecovered cluster %s with node %s as the leader. Add nodes until there are three again. To get the join command, run:\n\n  orchctl token rotate",
					p.ClusterID, p.Node)
			})
		},
	}

	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not prompt for confirmation")
	return cmd
}

func recoveryTable(w io.Writer, p api.Recovery) {
	cli.Fprintf(w, "Cluster\t%s (no leader)\nThis node\t%s\n", p.ClusterID, p.Node)
	cli.Fprintf(w, "Local log\tends at term %d, index %d (index %d is known to be committed)\n",
		p.Position.Term, p.Position.Index, p.Position.Applied)
	cli.Fprintf(w, "Local state\t%s, %s\n\n", cli.Plural(p.Services, "service"), cli.Plural(p.Rows, "container"))
	fmt.Fprintln(w, "NODE\tRAFT ADDR\tVOTER\tREACHABLE\tLAST LOG ENTRY\tACTION")
	cli.Fprintf(w, "%s\t\ttrue\ttrue\tterm %d, index %d\tbecome the leader\n", p.Node, p.Position.Term,
		p.Position.Index)
	for _, m := range p.Members {
		position, action := "unknown", "exclude (its unreplicated changes are lost)"
		if m.Reachable {
			position, action = fmt.Sprintf("term %d, index %d", m.Position.Term, m.Position.Index), "set its log aside and follow"
		}
		cli.Fprintf(w, "%s\t%s\t%t\t%t\t%s\t%s\n", m.ID, m.Addr, m.Voter, m.Reachable, position, action)
	}
	fmt.Fprintln(w, "\nChanges that only the excluded nodes acknowledged will be lost. If you can restart one of\nthose nodes, do that instead.")
}
