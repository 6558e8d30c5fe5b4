package node

import (
	"context"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/admin/access"
)

// Remove returns 'orchctl remove'.
func (a Commands) Remove() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use: "remove NODE", Short: "Remove a permanently lost node from the cluster", Args: cobra.ExactArgs(1),
		Long: `Remove a permanently lost node from the cluster.

The node stops being a voter immediately instead of after a day, and its containers are
recreated on other nodes. To remove a healthy node, run 'orchctl leave' on it instead. Removing
a node that has left deletes its record. Services with volumes on the node do not start empty:
they wait, and 'orchctl status' shows why.

The node's key is revoked immediately on all nodes. To remove a compromised node that is still
running, pass --force, then run 'orchctl token rotate', so that it cannot join again, and only then
'orchctl ca rotate'. The gossip key is rotated automatically. See docs/security.md, 'A node is compromised'.`,
		Example:           "  orchctl remove n3\n  orchctl remove n3 --force",
		ValidArgsFunction: a.CompleteNode,
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, args []string) error {
			o, err := c.RemoveNode(ctx, args[0], force)
			if err != nil {
				return err
			}
			return a.PrintResult(map[string]any{"removed": args[0], "unconfirmed": o.Unconfirmed},
				"removed node %s; 'orchctl node ls' lists the remaining nodes%s%s",
				args[0], access.DescribeUnconfirmed(o), lostVolumeWarnings(ctx, c))
		}),
	}

	cmd.Flags().BoolVar(&force, "force", false, "Remove the node even if it is alive; its in-flight requests fail")
	return cmd
}
