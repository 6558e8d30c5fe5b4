package service

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/api/specfile"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
)

// Get returns 'orchctl get'.
func (a Commands) Get() *cobra.Command {
	var revision uint64
	cmd := &cobra.Command{
		Use: "get [SERVICE…]", Short: "Print service specs in a form that can be applied again",
		SuggestFor: []string{"inspect", "show"},
		Long: `Print service specs in a form that can be applied again. Without arguments, all services
are printed. Most default values are omitted. Secrets stay encrypted: this cluster can read
them, but another cluster needs the plain values.`,
		Example: "  orchctl get acts > acts.yaml\n  orchctl get acts --revision 3 | orchctl apply -f -",
	}
	cmd.Flags().Uint64Var(&revision, "revision", 0, "Print this revision (see 'orchctl history')")

	rule := selection.Rule{Args: selection.AllArgs}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, services []string) error {
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			if len(services) == 0 {
				s, err := c.Status(ctx)
				if err != nil {
					return err
				}
				if s.ClusterID == "" { // an empty output would pass for a cluster without services
					return api.ErrNotMember
				}
				services = slices.DeleteFunc(cli.ServiceNames(s), a.Project.HidesService)
			}

			for i, name := range services {
				spec, err := c.Spec(ctx, name, revision)
				if err != nil {
					return err
				}

				if a.Output == "json" {
					if err := json.NewEncoder(a.Stdout).Encode(spec); err != nil {
						return err
					}
					continue
				}

				text, err := specfile.Marshal(spec)
				if err != nil {
					return err
				}

				if i > 0 {
					fmt.Fprintln(a.Stdout, "---")
				}

				if _, err := a.Stdout.Write(text); err != nil {
					return err
				}
			}

			return nil
		})
	})
}
