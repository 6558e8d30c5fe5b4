package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/lib/disk"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
)

func (a Commands) volumeExportCommand() *cobra.Command {
	var node string
	var live bool
	cmd := &cobra.Command{
		Use: "export NAME", Short: "Export a volume to stdout as a tar archive", Args: cobra.ExactArgs(1),
		Long: `Write a volume to standard output as a tar archive, with owners, modes, links and extended
attributes. Stop its services first. The export fails if one starts meanwhile. --timeout does not apply.`,
		Example: "  orchctl stop db && orchctl volume export db-data > db-data.tar; orchctl start db\n  orchctl volume export cache --node n2 --live | tar -t",
	}
	cmd.Flags().StringVar(&node, "node", "", "Export this node's directory, if several nodes have one")
	cmd.Flags().BoolVar(&live, "live", false, "Export while containers use the volume (the copy may be inconsistent)")

	rule := selection.Rule{Kind: selection.Volumes, Args: 1}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		name := args[0]
		if cli.IsTerminal(a.Stdout) {
			return fmt.Errorf("standard output is a terminal: redirect it, as in 'orchctl volume export %s > %[1]s.tar'", name)
		}

		if live {
			fmt.Fprintln(a.Stderr, "warning: with --live, files may change while they are read, so the copy may be inconsistent")
		}

		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			list, err := c.Volumes(ctx, cli.WithoutSizes)
			if err != nil {
				return err
			}
			if v, _ := await.FindVolume(list, name); v.Outdated {
				cli.Fprintf(a.Stderr, "warning: the archive may lack the newest data of volume %s: %s\n",
					name, v.Message)
			}

			out := &countingWriter{w: a.Stdout}
			defer out.report(a.Session, "exporting volume "+name)()

			err = c.ExportVolume(cmd.Context(), name, node, live, out)
			if err == nil {
				err = disk.SyncOutput(a.Stdout)
			}
			if err != nil && out.written.Load() > 0 {
				return fmt.Errorf("the archive is incomplete, do not use it: %w", err)
			}
			return err
		})
	})
}

type countingWriter struct {
	w       io.Writer
	written atomic.Int64
}

// report shows how much has been written, until done is called.
func (c *countingWriter) report(session *cli.Session, what string) (done func()) {
	return await.Step(session, func() string {
		return fmt.Sprintf("%s, %s so far", what, units.BytesSize(float64(c.written.Load())))
	})
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.written.Add(int64(n))
	return n, err
}

func (a Commands) volumeImportCommand() *cobra.Command {
	var options api.ImportOptions
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "import NAME", Short: "Import a volume from a tar archive on stdin", Args: cobra.ExactArgs(1),
		Long: `Import a volume from a tar archive on stdin, which may be compressed with gzip. Stop its
services first. A volume that does not exist is created, so you can import data before the first
apply. The archive replaces the whole content, but only after it has been fully received. The old
content is kept for a day. --timeout does not apply to the upload.`,
		Example: "  orchctl volume import db-data < db-data.tar\n  tar -C /srv/uploads -c . | orchctl volume import uploads --node n2 --yes",
	}

	cmd.Flags().StringVar(&options.Node, "node", "", "Import to this node instead of the volume's current node")
	cmd.Flags().BoolVarP(&options.Replace, "yes", "y", false, "Replace the volume's existing data")
	await.AddFlag(cmd, &wait, time.Minute, "the volume is ready, after the upload")

	rule := selection.Rule{Kind: selection.Volumes, Args: 1, Changes: true, Destroys: selection.Always}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		name := args[0]
		if cli.StdinIsTerminal(cmd) {
			return fmt.Errorf("standard input is a terminal: redirect a tar archive to it, as in 'orchctl volume import %s < %[1]s.tar'",
				name)
		}

		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			if _, err := c.ImportVolume(ctx, name, options, nil); err != nil {
				return err
			}

			plan, err := c.ImportVolume(cmd.Context(), name, options, cmd.InOrStdin())
			if err != nil && !errors.As(err, new(*api.Error)) {
				return fmt.Errorf("the import was interrupted; 'orchctl events' shows volume-imported if it completed: %w", err)
			}
			if err != nil {
				return err
			}
			return a.waitForImport(cmd, c, plan, wait)
		})
	})
}

func (a invocation) waitForImport(cmd *cobra.Command, c *api.Client, plan api.ImportPlan, wait time.Duration) error {
	if wait == 0 {
		return a.PrintResult(plan, "volume %s was uploaded to %s; 'orchctl volume ls' shows when it is ready", plan.Volume, plan.Node)
	}
	if err := await.Imported(cmd.Context(), a.Session, c, plan, wait); err != nil {
		return err
	}
	if plan.Epoch == 0 {
		return a.PrintResult(plan, "the new volume %s was imported and is ready on %s", plan.Volume, plan.Node)
	}
	return a.PrintResult(plan, "volume %s was imported and is ready on %s", plan.Volume, plan.Node)
}
