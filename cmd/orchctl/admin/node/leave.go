package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
)

// Leave returns 'orchctl leave'.
func (a Commands) Leave() *cobra.Command {
	var abandon bool
	cmd := &cobra.Command{
		Use: "leave", Short: "Move this node's containers and volumes away, then leave the cluster", Args: cobra.NoArgs,
		Long: `Move this node's containers and volumes away, then leave the cluster.

The only member of a cluster may leave it if it has no services, volumes, secrets or backup
repository. That ends the cluster, and the node can then join another.`,
		Example: "  orchctl leave",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			self, err := c.Report(ctx)
			if err != nil {
				return err
			}

			nodes, err := c.Nodes(ctx)
			if err != nil {
				return err
			}
			isOtherMember := func(n api.NodeInfo) bool { return n.ID != self.Node && n.Status != fsm.NodeLeft }
			if !slices.ContainsFunc(nodes, isOtherMember) {
				return a.leaveAsOnlyMember(ctx, c)
			}

			if abandon {
				if err := c.DrainNodeAbandoningData(ctx, self.Node, defaultDrainDeadline); err != nil {
					return err
				}
			}

			if err := c.Leave(ctx); err != nil {
				return err
			}

			result := map[string]any{"leaving": true}
			notes := drainNotes(ctx, c, self.Node, result)
			return a.PrintResult(result,
				"this node is draining and will leave the cluster, after which its orchd stops; "+
					"'orchctl node ls' on another node shows it as left when it is done%s", notes)
		}),
	}

	cmd.Flags().BoolVar(&abandon, "abandon-data", false, abandonHelp)
	return cmd
}

// leaveAsOnlyMember ends the node's cluster, and waits until the node is ready to join another.
func (a Commands) leaveAsOnlyMember(ctx context.Context, c *api.Client) error {
	// Over the network, the result could not be checked, because the user's certificate ends with the cluster.
	if isSocket := strings.Contains(c.Addr(), "/"); !isSocket {
		return errors.New("this node is the only member, so leaving would end its cluster and your access to it: " +
			"run 'orchctl leave' on the node itself")
	}

	if err := c.Leave(ctx); err != nil {
		return err
	}

	for progress := await.NewProgress(a.Session); ; progress.Show("orchd is restarting without its cluster") {
		status, err := c.Status(ctx) // it fails while orchd restarts
		if err == nil && status.ClusterID == "" {
			return a.PrintResult(map[string]any{"leaving": true},
				"this node has left its cluster, which had no other member; join another with 'orchctl join ADDR'")
		}

		if err := await.Sleep(ctx, await.PollInterval); err != nil {
			return fmt.Errorf("the node has not confirmed that it has left (%w): check that orchd runs, "+
				"and repeat 'orchctl leave' if 'orchctl status' still shows a cluster", err)
		}
	}
}
