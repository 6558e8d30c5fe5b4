package node

import (
	"context"

	"github.com/spf13/cobra"

	"orch/agent/api"
)

// Leave returns 'orchctl leave'.
func (a Commands) Leave() *cobra.Command {
	var abandon bool
	cmd := &cobra.Command{
		Use: "leave", Short: "Move this node's containers and volumes away, then leave the cluster", Args: cobra.NoArgs,
		Example: "  orchctl leave",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			self, err := c.Report(ctx)
			if err != nil {
				return err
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
				"this node is draining and will leave the cluster; 'orchctl node ls' on another node shows it as left when it is done%s",
				notes)
		}),
	}

	cmd.Flags().BoolVar(&abandon, "abandon-data", false, abandonHelp)
	return cmd
}
