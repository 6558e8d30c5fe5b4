package node

import (
	"context"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/admin/access"
)

// Init returns 'orchctl init'.
func (a Commands) Init() *cobra.Command {
	return &cobra.Command{
		Use: "init", Short: "Create a new cluster on this node", Args: cobra.NoArgs, Example: "  orchctl init",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			adm, err := c.Init(ctx)
			if err != nil {
				return err
			}
			return a.PrintResult(adm, "Created cluster %s. %s", adm.ClusterID, access.JoinInstructions(adm.Token))
		}),
	}
}
