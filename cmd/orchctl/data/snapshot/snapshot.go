// Package snapshot implements 'orchctl snapshot', which saves the cluster's state to a file, inspects
// such a file, and restores services from it. The data of volumes is in the backups; see package backup.
package snapshot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/cluster/snapshot"
	"orch/agent/lib/disk"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

// Snapshot returns 'orchctl snapshot'.
func (a Commands) Snapshot() *cobra.Command {
	return cli.ParentCommand("snapshot", "Save, inspect and restore snapshots of the cluster state",
		a.snapshotSaveCommand(), a.snapshotInspectCommand(), a.snapshotRestoreCommand())
}

func (a Commands) snapshotSaveCommand() *cobra.Command {
	var stale bool
	cmd := &cobra.Command{
		Use: "save FILE", Short: "Save the state of the running cluster to a file", Args: cobra.ExactArgs(1),
		Example: "  orchctl snapshot save monday.snap",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, args []string) error {
			var b bytes.Buffer
			if err := c.Archive(ctx, stale, &b); err != nil {
				return err
			}

			m, _, err := snapshot.Read(bytes.NewReader(b.Bytes()))
			if err != nil {
				return fmt.Errorf("the node sent a damaged snapshot: %w", err)
			}
			if err := writeNewFile(args[0], b.Bytes()); err != nil {
				return err
			}

			return a.PrintResult(m, "%s: cluster %s, term %d, index %d, %d bytes; view it with 'orchctl snapshot inspect %s'",
				args[0], m.ClusterID, m.Term, m.Index, b.Len(), args[0])
		}),
	}

	cmd.Flags().BoolVar(&stale, "stale", false, "Save this node's possibly stale state, even if there is no leader")
	return cmd
}

// writeNewFile atomically creates a file that only this user can read. It never overwrites an
// existing file.
func writeNewFile(path string, content []byte) (err error) {
	if _, err := os.Lstat(path); err == nil {
		return fmt.Errorf("%s already exists: choose another name, or remove it first", path)
	}

	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.tmp") // 0600
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	defer func() {
		if err != nil {
			os.Remove(f.Name())
			err = fmt.Errorf("write %s: %w", path, err)
		}
	}()

	_, err = f.Write(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}

	if err = os.Link(f.Name(), path); err != nil { // unlike a rename, a link fails if the file exists
		return err
	}
	if err = os.Remove(f.Name()); err != nil {
		return err
	}

	return disk.SyncDirIfReadable(filepath.Dir(path))
}

func readArchive(path string) (snapshot.Meta, *fsm.State, error) {
	f, err := os.Open(path)
	if err != nil {
		return snapshot.Meta{}, nil, err
	}
	defer f.Close()
	m, v, err := snapshot.Read(f)
	if err != nil {
		return m, nil, fmt.Errorf("%s: %w", path, err)
	}
	return m, v, nil
}

// snapshotSummary is the output of `snapshot inspect`.
type snapshotSummary struct {
	snapshot.Meta
	Services []snapshotService `json:"services"`
	Nodes    []string          `json:"nodes"`
	Rows     int               `json:"rows"`
}

type snapshotService struct {
	Name  string `json:"name"`
	Image string `json:"image"`
	Scale string `json:"scale"`
}

func summarizeSnapshot(m snapshot.Meta, v *fsm.State) snapshotSummary {
	c := snapshotSummary{Meta: m, Services: []snapshotService{}, Nodes: []string{}, Rows: len(v.Containers)}
	for _, s := range v.Services {
		scale := fmt.Sprintf("%d-%d", s.Spec.Scale.Min, s.Spec.Scale.Max)
		if s.Manual > 0 {
			// This wording is part of the JSON output, so it is fixed.
			scale = fmt.Sprintf("%d by hand", s.Manual)
		}
		c.Services = append(c.Services, snapshotService{s.Name, s.Spec.Image, scale})
	}
	for _, n := range v.Nodes {
		c.Nodes = append(c.Nodes, n.ID)
	}
	return c
}

func (a Commands) snapshotInspectCommand() *cobra.Command {
	return &cobra.Command{
		Use: "inspect FILE", Short: "Verify a snapshot file and show its contents, offline", Args: cobra.ExactArgs(1),
		Example: "  orchctl snapshot inspect monday.snap",
		RunE: func(_ *cobra.Command, args []string) error {
			m, v, err := readArchive(args[0])
			if err != nil {
				return err
			}

			c := summarizeSnapshot(m, v)
			return a.Print(c, func(w io.Writer) {
				cli.Fprintf(w, "Cluster\t%s\n", m.ClusterID)
				cli.Fprintf(w, "Created\t%s on node %s (%s)\n", m.TakenAt.Local().Format(time.DateTime), m.Node, m.Version)
				cli.Fprintf(w, "Log position\tterm %d, index %d\n", m.Term, m.Index)
				cli.Fprintf(w, "Nodes\t%s\nContainers\t%d\n\nSERVICE\tIMAGE\tSCALE\n", strings.Join(c.Nodes, ", "), c.Rows)
				for _, s := range c.Services {
					cli.Fprintf(w, "%s\t%s\t%s\n", s.Name, s.Image, strings.Replace(s.Scale, " by hand", " (manual)", 1))
				}
			})
		},
	}
}
