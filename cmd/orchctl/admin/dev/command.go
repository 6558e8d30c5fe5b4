//go:build linux

// Package dev implements 'orchctl dev': a cluster of orchd processes on this machine that runs the
// sample application. It deletes only a directory that it has marked as its own.
package dev

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"orch/cmd/orchctl/cli"
)

// Command returns 'orchctl dev'.
func Command(s *cli.Session) *cobra.Command {
	var dir string
	var opts devOptions

	// withCluster locates the development cluster and calls f with it.
	withCluster := func(f func(*devCluster) error) error {
		exe, err := os.Executable()
		if err != nil {
			return err
		}
		layout, err := findDevLayout(exe, dir)
		if err != nil {
			return err
		}
		return f(&devCluster{Session: s, devLayout: layout})
	}

	up := &cobra.Command{
		Use: "up", Short: "Start a local cluster with the sample application", Args: cobra.NoArgs,
		Long: `Start a local cluster with the sample application, acts, and suggest what to try.

Each node is an orchd process on its own loopback address, so it does not interfere with
anything else on this machine. Running nodes are left alone and stopped nodes restart with
their data, so you can run this command again after a reboot or after killing a node.
Neither root nor Docker is required. If you have removed or stopped acts, it stays so.

The nodes share their volumes. On separate machines a volume is on one node, and so are all
containers that mount it.

acts runs with 'turn: exact', so 'orchctl ps -o wide' shows which container answers next.`,
		Example: "  orchctl dev up\n  orchctl dev up --nodes 5 --engine process",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withCluster(func(d *devCluster) error {
				err := d.up(cmd, opts)
				if cmd.Context().Err() != nil {
					return fmt.Errorf("interrupted: run '%s' to continue, or '%s' to clean up", d.upCommand, d.downCommand)
				}
				return err
			})
		},
	}

	f := up.Flags()
	f.IntVar(&opts.nodes, "nodes", 3, "Number of nodes, 1 to 9 (an existing cluster never shrinks)")
	f.StringVar(&opts.engine, "engine", "", "Container engine: docker, or process for plain processes (default docker, if available)")
	f.StringVar(&opts.network, "network", "", "Prefix of the nodes' addresses, such as 127.0.5 (default 127.0.0, or the next free one)")
	up.RegisterFlagCompletionFunc("engine",
		cobra.FixedCompletions([]string{engineDocker, engineProcess}, cobra.ShellCompDirectiveNoFileComp))

	down := &cobra.Command{
		Use: "down", Short: "Stop the local cluster and delete all its data", Args: cobra.NoArgs, Example: "  orchctl dev down",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withCluster(func(d *devCluster) error { return d.down(cmd.Context()) })
		},
	}

	cmd := &cobra.Command{Use: "dev", Short: "Run a local development cluster", Example: "  orchctl dev up\n  orchctl dev down"}
	cmd.PersistentFlags().StringVar(&dir, "dir", "",
		"Directory of the cluster (default $XDG_STATE_HOME/orch-dev or ~/.local/state/orch-dev; "+
			"for a clone's orchctl, run/ in the clone, or ./run outside it)")
	cmd.MarkPersistentFlagDirname("dir")
	cmd.AddCommand(up, down)
	return cmd
}
