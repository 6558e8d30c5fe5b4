package main

import (
	"fmt"
	"io"
	"net"

	"github.com/spf13/cobra"

	"orch/agent"
)

func resetCommand(cfg *agent.Config, stdout io.Writer) *cobra.Command {
	return &cobra.Command{
		Use: "anew", Short: "Set a damaged log aside, so that this node gets all from the others", Args: cobra.NoArgs,
		Long: `Set a damaged log aside, so that this node gets all from the others.

Its volumes and containers stay, and so does its key. What it had of the cluster is moved into a
folder beside; nothing is deleted. On the machines of deploy/aws the node joins again by itself.

It asks the other nodes first, and changes nothing where they have no leader.`,
		Example: "  orchd anew",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("node-id") {
				cfg.NodeID = "" // whichever the folder is of
			}
			aside, via, err := agent.Anew(cmd.Context(), cfg.Complete())
			if err != nil {
				return err
			}
			host, _, err := net.SplitHostPort(via)
			if err != nil {
				return err
			}
			fmt.Fprintf(stdout, `the damaged data are in %s
As soon as orchd runs, let it join again, with the token that 'orchctl token show' prints on another node:
  ssh %s orchctl token show -q | orchctl join %s
`, aside, host, via)
			return nil
		},
	}
}
