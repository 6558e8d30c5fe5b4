package access

import (
	"context"

	"github.com/spf13/cobra"

	"orch/agent/api"
)

// Gossip returns 'orchctl gossip'.
func (a Commands) Gossip() *cobra.Command {
	cmd := &cobra.Command{Use: "gossip", Short: "Manage the gossip encryption key", Example: "  orchctl gossip rotate"}
	cmd.AddCommand(&cobra.Command{
		Use: "rotate", Short: "Rotate the gossip key now (it also rotates monthly)", Args: cobra.NoArgs, Example: "  orchctl gossip rotate",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			if err := c.RotateGossip(ctx); err != nil {
				return err
			}
			return a.PrintResult(map[string]bool{"rotating": true},
				"Gossip key rotation started. Run 'orchctl trust' to see its progress.")
		}),
	})
	return cmd
}
