package access

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/cluster/pki"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/connection"
)

// Login returns 'orchctl login'.
func (a Commands) Login() *cobra.Command {
	var name string
	cmd := &cobra.Command{
		Use: "login BUNDLE", Short: "Log in to a cluster with a bundle from 'orchctl grant'", Args: cobra.ExactArgs(1),
		Long:    "Log in to a cluster with a bundle from 'orchctl grant'. Pass - to read the bundle from stdin.",
		Example: "  orchctl login bob.bundle\n  ssh node1 orchctl grant bob --role read --out - | orchctl login -",
		RunE: func(cmd *cobra.Command, args []string) error {
			content, err := cli.ReadSecret(args[0], cmd.InOrStdin(), maxBundleSize)
			if err != nil {
				return err
			}

			b, err := connection.DecodeBundle(string(content))
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}

			if name == "" {
				name = b.Name + "." + b.ClusterID[:min(6, len(b.ClusterID))]
			}
			if !pki.ValidName(name) || name == connection.CurrentFile {
				return fmt.Errorf("--name %q: use lower-case letters, digits, dots, dashes and underscores", name)
			}

			b.Context = name
			if _, err := b.Client(b.Addrs[0]); err != nil {
				return err
			}
			if err := b.SaveAsCurrent(); err != nil {
				return fmt.Errorf("store the context: %w", err)
			}

			return a.PrintResult(map[string]string{"context": name, "cluster_id": b.ClusterID},
				"Logged in to cluster %s as %s with role %s, valid until %s.\nThe current context is now %s. The bundle has been stored, so delete the file.",
				b.ClusterID, b.Name, b.Role, b.Until.Local().Format(time.DateTime), name)
		},
	}

	cmd.Flags().StringVar(&name, "name", "", "Name of the context (default NAME.CLUSTER)")
	return cmd
}

// maxBundleSize is the maximum size of a bundle file, in bytes. A typical bundle has about 4,000.
const maxBundleSize = 1 << 20
