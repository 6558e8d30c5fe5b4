package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"
)

func (a *app) devCommand() *cobra.Command {
	var dir string
	var opts devOptions
	// with finds the cluster and does f with it.
	with := func(f func(*devCluster) error) error {
		exe, err := os.Executable()
		if err != nil {
			return err
		}
		k, err := findDevLayout(exe, dir)
		if err != nil {
			return err
		}
		return f(&devCluster{app: a, devLayout: k})
	}
	up := &cobra.Command{
		Use: "up", Short: "Start nodes on this machine with acts on them, and say what to try", Args: cobra.NoArgs,
		Long: `Start nodes on this machine with acts on them, and say what to try.

Each node is an orchd on a loopback address of its own, beside whatever else runs here. What
runs already is left alone and what is missing comes back with its data: type it again after a
reboot, or after the loss of a node. Neither root nor a Docker Engine is needed.`,
		Example: "  orchctl dev up\n  orchctl dev up --nodes 5 --engine process",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return with(func(d *devCluster) error {
				err := d.up(cmd, opts)
				if cmd.Context().Err() != nil {
					return fmt.Errorf("interrupted: '%s' goes on, '%s' ends what has begun", d.upCommand, d.downCommand)
				}
				return err
			})
		},
	}
	f := up.Flags()
	f.IntVar(&opts.nodes, "nodes", 3, "how many nodes, 1 to 9; a cluster that is there keeps those that it has")
	f.StringVar(&opts.engine, "engine", "", "what runs the containers: docker, or process for plain processes (default docker where an engine answers)")
	f.StringVar(&opts.network, "network", "", "what the nodes' addresses begin with, such as 127.0.5 (default 127.0.0, or the next that is free)")
	up.RegisterFlagCompletionFunc("engine", cobra.FixedCompletions([]string{engineDocker, engineProcess}, cobra.ShellCompDirectiveNoFileComp))
	down := &cobra.Command{
		Use: "down", Short: "End what 'orchctl dev up' has started, and remove all that it had", Args: cobra.NoArgs, Example: "  orchctl dev down",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return with(func(d *devCluster) error { return d.down(cmd.Context()) })
		},
	}
	cmd := &cobra.Command{Use: "dev", Short: "A cluster on this machine, to try", Example: "  orchctl dev up\n  orchctl dev down"}
	cmd.PersistentFlags().StringVar(&dir, "dir", "", "folder of the cluster (default ~/.local/state/orch-dev, by $XDG_STATE_HOME; run/ in a clone)")
	cmd.MarkPersistentFlagDirname("dir")
	cmd.AddCommand(up, down)
	return cmd
}
