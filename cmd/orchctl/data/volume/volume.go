// Package volume has the commands that list, move, remove, export, import, verify and restore
// volumes. Those that make and list backups are in package backup.
package volume

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/cmd/orchctl/data/backup"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

type invocation struct{ selection.Invocation }

// Volume returns 'orchctl volume'.
func (a Commands) Volume() *cobra.Command {
	cmd := &cobra.Command{
		Use: "volume", Aliases: []string{"volumes"}, Short: "Manage volumes", Args: cobra.NoArgs,
		Long:    "List, move, remove, back up, restore, export and import volumes.\nNAME.N is replica N of a volume of scope replica.",
		Example: "  orchctl volume ls\n  orchctl volume move db-data n2",
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	backups := backup.Commands{Session: a.Session}
	cmd.AddCommand(a.volumeListCommand(), a.volumeMoveCommand(), a.volumeRemoveCommand(), a.volumeExportCommand(),
		a.volumeImportCommand(), a.volumeRestoreCommand(), a.volumeVerifyCommand(), a.volumeAcceptCommand(),
		backups.VolumeBackup(), backups.VolumeBackups())
	return cmd
}

func (a Commands) volumeListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List volumes with their nodes, sizes and services", Args: cobra.NoArgs,
		Long: `List volumes with their nodes, sizes and services. A volume of scope node, or without a scope,
has one line per directory. A size is unknown if its node cannot measure it within a few seconds.

If a volume has a backup, COPY and BACKUP show the age of the data in its last standby copy and its
newest backup, and VERIFIED shows when a verification last passed.`,
		Example: "  orchctl volume ls\n  orchctl volume ls -o json | jq '.[] | select(.status != \"ready\")'",
	}

	return selection.Bind(cmd, a.Session, selection.Rule{}, func(a invocation, _ []string) error {
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			list, err := c.Volumes(ctx, cli.WithSizes)
			if err != nil {
				return err
			}
			list = slices.DeleteFunc(list, func(v api.VolumeInfo) bool {
				return v.Project != a.Project.Name && a.Project.HidesVolume(v.Name)
			})
			return a.Print(list, func(w io.Writer) { volumeTable(w, list) })
		})
	})
}

func volumeTable(w io.Writer, list []api.VolumeInfo) {
	protected := slices.ContainsFunc(list, func(v api.VolumeInfo) bool { return v.Protection.Copy != nil })
	fmt.Fprint(w, "NAME\tPROJECT\tSCOPE\tNODE\tSIZE\tSERVICES\t")
	if protected {
		fmt.Fprint(w, "COPY\tBACKUP\tVERIFIED\t")
	}
	fmt.Fprintln(w, "STATUS")
	for _, v := range list {
		cli.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t", v.Name, cmp.Or(v.Project, "-"), cmp.Or(v.Scope, "-"),
			cmp.Or(strings.Join(v.Nodes(), ","), "-"), volumeSize(v), cmp.Or(strings.Join(v.Users, ","), "-"))
		if protected {
			fmt.Fprint(w, protectionColumns(v.Protection))
		}
		cli.Fprintf(w, "%s\n", v.Message)
	}
}

func volumeSize(v api.VolumeInfo) string {
	switch {
	case v.Size != nil:
		return units.BytesSize(float64(*v.Size))
	case v.Node == "" || v.Status == api.VolumeNotCreated:
		return "-"
	}
	return "unknown"
}

// volumeRemoval is the result of `volume rm`.
type volumeRemoval struct {
	Removed string `json:"removed"`
	// Pending are the nodes that have not deleted their directory yet.
	Pending []string `json:"pending"`
}

func (a Commands) volumeRemoveCommand() *cobra.Command {
	var yes bool
	var node string
	var wait time.Duration

	cmd := &cobra.Command{
		Use: "rm NAME", Aliases: []string{"remove"}, Short: "Delete an unused volume and its data", Args: cobra.ExactArgs(1),
		Long: `Delete a volume that no service uses, with all its replicas and its directories on all nodes.
This cannot be undone. With --node, only that node's directory is deleted, if it is not in use.`,
		Example: "  orchctl volume rm db-data\n  orchctl volume rm db-data.3 --yes\n  orchctl volume rm cache --node n2",
	}

	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not prompt for confirmation")
	cmd.Flags().StringVar(&node, "node", "", "Delete only this node's directory")
	await.AddFlag(cmd, &wait, time.Minute, "all live nodes have deleted the volume")

	rule := selection.Rule{Kind: selection.Volumes, Args: 1, Changes: true, Destroys: selection.Always}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		name := args[0]
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			if !yes {
				if err := a.confirmRemoval(ctx, cmd, c, name, node); err != nil {
					return err
				}
			}

			ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout)
			defer cancel()

			removed, err := c.RemoveVolume(ctx, name, node, false)
			if err != nil {
				return err
			}
			return WaitForRemoval(cmd, a.Session, c, name, removed, wait)
		})
	})
}

func (a invocation) confirmRemoval(ctx context.Context, cmd *cobra.Command, c *api.Client, name, node string) error {
	list, err := c.RemoveVolume(ctx, name, node, true)
	if err != nil {
		return err
	}
	for _, v := range list {
		if v.Node != "" {
			fmt.Fprintf(a.Stderr, "This deletes volume %s on %s, size %s.\n", v.Name, strings.Join(v.Nodes(), ", "), volumeSize(v))
		}
	}
	return a.AskConfirmation(cmd, fmt.Sprintf("Delete %s and its data? This cannot be undone.", name))
}

func nodesOf(list []api.VolumeInfo) []string {
	nodes := []string{}
	for _, v := range list {
		if v.Node != "" && !slices.Contains(nodes, v.Node) {
			nodes = append(nodes, v.Node)
		}
	}
	return nodes
}

// isRemainderOf reports whether v is a directory of a removed volume, and not a new volume of the same name.
func isRemainderOf(v, removed api.VolumeInfo) bool {
	isOnSameNode := v.Node == removed.Node || slices.Contains(removed.SharedWith, v.Node)
	if v.Name != removed.Name || !isOnSameNode {
		return false
	}
	if v.Status == api.VolumeRemoving {
		return true
	}
	// An unchanged entry comes from a node that has not applied the removal yet.
	isUnchanged := v.Recorded == removed.Recorded && v.Epoch == removed.Epoch && v.Status == removed.Status
	return isUnchanged && (v.Recorded || len(v.Users) == 0)
}

// WaitForRemoval waits until the directories of removed are gone from the nodes that are up.
func WaitForRemoval(cmd *cobra.Command, session *cli.Session, c *api.Client, name string,
	removed []api.VolumeInfo, wait time.Duration) error {
	if wait == 0 {
		return session.PrintResult(volumeRemoval{name, nodesOf(removed)}, "volume %s is being removed; watch it with 'orchctl volume ls'", name)
	}

	var left []api.VolumeInfo
	err := await.Volumes(cmd.Context(), session, c, wait, func(list []api.VolumeInfo) (string, error) {
		left = slices.DeleteFunc(list, func(v api.VolumeInfo) bool {
			return !slices.ContainsFunc(removed, func(old api.VolumeInfo) bool { return isRemainderOf(v, old) })
		})
		if i := slices.IndexFunc(left, func(v api.VolumeInfo) bool { return !v.NodeDown }); i >= 0 {
			return fmt.Sprintf("%s still has %s", left[i].Node, left[i].Name), nil
		}
		return "", nil
	})
	if err != nil {
		return fmt.Errorf("volume %s has not been removed yet: %w", name, err)
	}

	result := volumeRemoval{name, nodesOf(left)}
	return session.Print(result, func(w io.Writer) {
		cli.Fprintf(w, "volume %s was removed\n", name)
		for _, node := range result.Pending {
			cli.Fprintf(w, "node %s is down and will delete its directory when it is back\n", node)
		}
		for _, v := range removed {
			if v.NodeDown && !slices.Contains(result.Pending, v.Node) {
				cli.Fprintf(w, "node %s is no longer in the cluster: %s stays on its disk\n", v.Node, v.Name)
			}
		}
	})
}
