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
		Use: "reset", Short: "Reset this node's Raft state and resync it from the cluster", Args: cobra.NoArgs,
		Long: `Reset this node's Raft state and resync it from the cluster. Use this if the log is damaged.

The node keeps its volumes, containers and key. Its cluster state is moved to a separate
directory, and nothing is deleted. On machines set up with deploy/aws, the node rejoins
automatically. The command contacts the other nodes first, and changes nothing if they have
no leader.`,
		Example: "  orchd reset",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("node-id") {
				cfg.NodeID = "" // use the ID stored in the data directory
			}

			backupDir, peerAddr, err := agent.ResetState(cmd.Context(), cfg.Complete())
			if err != nil {
				return err
			}

			host, _, err := net.SplitHostPort(peerAddr)
			if err != nil {
				return err
			}

			fmt.Fprintf(stdout, `moved the cluster state to %s
Start orchd, then rejoin the cluster with a new join token from another node:
  ssh %s orchctl token rotate -q | orchctl join %s
`, backupDir, host, peerAddr)

			return nil
		},
	}
}
