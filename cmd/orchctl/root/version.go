package root

import (
	"context"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/spf13/cobra"
)

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Show the version of orchctl and of the connected node", Args: cobra.NoArgs, Example: "  orchctl version",
		RunE: func(cmd *cobra.Command, _ []string) error {
			v := map[string]string{"orchctl": a.version}
			c, err := a.connector.Connect(cmd.Context()) // also to a node that other commands refuse

			// Unless the user has chosen a node, there need not be one.
			chosen := a.connector.Addr != "" || a.connector.Context != "" || a.connector.BundleText != ""
			if err != nil && chosen {
				return err
			}
			if err == nil {
				defer c.Close()
				ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout)
				defer cancel()

				r, err := c.Report(ctx)
				if err != nil && chosen {
					return err
				}
				if err == nil {
					v["orchd"], v["node"] = r.Version, r.Node
				}
			}

			return a.Print(v, func(w io.Writer) {
				fmt.Fprintf(w, "orchctl %s\n", v["orchctl"])
				if v["node"] != "" {
					fmt.Fprintf(w, "orchd %s (node %s)\n", v["orchd"], v["node"])
				}
			})
		},
	}
}

// buildVersion returns the version set at build time, or else the module version recorded by Go.
func buildVersion(version string) string {
	if version != "" {
		return version
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "dev"
}
