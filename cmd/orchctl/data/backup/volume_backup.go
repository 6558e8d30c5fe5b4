package backup

import (
	"cmp"
	"context"
	"errors"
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
)

// backupResult is what `volume backup` prints as JSON.
type backupResult struct {
	api.BackupRequest
	Done    bool                 `json:"done"`
	Results []api.BackupProgress `json:"results,omitempty"`
}

// VolumeBackup returns 'orchctl volume backup'.
func (a Commands) VolumeBackup() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "backup NAME", Short: "Back up a volume now", Args: cobra.ExactArgs(1),
		Long: `Make a new standby copy of a volume that has 'backup' in its spec, and store it in the backup
repository if the cluster has one. The command fails if either step does. The name of a volume of
scope replica means all its replicas. Ctrl-C only stops the waiting.

If its backups are known to be damaged, the command verifies the new one, and fails unless it is whole.`,
		Example: "  orchctl volume backup db-data\n  orchctl volume backup etcd-data.2 --wait 0",
	}
	await.AddFlag(cmd, &wait, 6*time.Hour, "the copy and the backup are complete")

	rule := selection.Rule{Kind: selection.Volumes, Args: 1, Changes: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			req, err := c.BackUpVolume(ctx, args[0])
			if err != nil {
				return err
			}
			if wait == 0 {
				return a.PrintResult(backupResult{BackupRequest: req}, "a backup of volume %s was requested; watch it with 'orchctl volume ls'", args[0])
			}
			return a.waitForBackup(cmd, c, args[0], req, wait)
		})
	})
}

func (a invocation) waitForBackup(
	cmd *cobra.Command, c *api.Client, name string, req api.BackupRequest, wait time.Duration,
) error {
	results, err := a.awaitBackup(cmd, c, name, req, time.Now().Add(wait), wait)
	if err != nil {
		return err
	}
	return a.Print(backupResult{req, true, results}, func(w io.Writer) {
		for _, p := range results {
			describeNewBackup(w, p)
		}
	})
}

func (a invocation) awaitBackup(
	cmd *cobra.Command, c *api.Client, name string, req api.BackupRequest, deadline time.Time, wait time.Duration,
) (results []api.BackupProgress, err error) {
	fetch := func(c *api.Client, ctx context.Context) ([]api.BackupProgress, error) {
		return c.BackupProgress(ctx, name, req.After)
	}

	progress := func(list []api.BackupProgress) (pending string, err error) {
		results = list
		for _, p := range list {
			prefix := ""
			if p.Name != name {
				prefix = p.Name + ": "
			}
			if p.Error != "" {
				return "", errors.New(prefix + p.Error)
			}

			if p.Pending != "" && pending == "" {
				pending = prefix + p.Pending
			}
		}

		return pending, nil
	}

	err = await.PollUntil(cmd.Context(), a.Session, c, deadline, wait, fetch, progress)
	if err != nil {
		return nil, fmt.Errorf("back up volume %s: %w", name, err)
	}

	for i, p := range results {
		Warn(a.Stderr, p.Name, p.Warning)
		if p.Damage == "" {
			continue
		}

		if err := a.verifyNewBackup(cmd.Context(), c, p.Name, deadline, wait); err != nil {
			return nil, fmt.Errorf("verify the new backup of volume %s after earlier damage: %w", p.Name, err)
		}
		results[i].Damage = ""
	}

	return results, nil
}

// verifyNewBackup is needed after damage, because restic does not store again what its index already lists.
func (a invocation) verifyNewBackup(
	ctx context.Context, c *api.Client, name string, deadline time.Time, wait time.Duration,
) error {
	requesting, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()

	requested, err := c.VerifyVolume(requesting, name)
	if err != nil {
		return err
	}

	return await.Verified(ctx, a.Session, c, name, requested, deadline, wait)
}

func describeNewBackup(w io.Writer, p api.BackupProgress) {
	fmt.Fprintf(w, "volume %s has a new standby copy on %s (%s", p.Name, p.Copy.Node, units.BytesSize(float64(p.Copy.Bytes)))
	if !p.Copy.Dump {
		fmt.Fprintf(w, ", frozen for %s", time.Duration(p.Copy.FreezeMS)*time.Millisecond)
	}
	if p.SameDisk {
		fmt.Fprint(w, ", on the same disk as the volume")
	}
	if p.Backup == "" {
		fmt.Fprintln(w, "); no backup was stored, because there is no repository: see 'orchctl backup init'")
	} else {
		fmt.Fprintf(w, "), stored as backup %.8s\n", p.Backup)
	}
}

// VolumeBackups returns 'orchctl volume backups'.
func (a Commands) VolumeBackups() *cobra.Command {
	cmd := &cobra.Command{
		Use: "backups NAME", Short: "List a volume's standby copy and backups", Args: cobra.ExactArgs(1),
		Long: `List a volume's standby copy, and its backups and checkpoints in the repository, newest first. The
list includes the backups that another cluster or a removed volume has stored under that name, so
the volume need not exist.`,
		Example: "  orchctl volume backups db-data\n  orchctl volume backups db-data -o json | jq -r '.backups[0].id'",
	}

	rule := selection.Rule{Kind: selection.Volumes, Args: 1}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		return a.WithSlowClient(cmd, repositoryWait, func(ctx context.Context, c *api.Client) error {
			list, err := c.VolumeBackups(ctx, args[0])
			if err != nil {
				return err
			}
			if err := a.Print(list, func(w io.Writer) { backupTable(w, list) }); err != nil {
				return err
			}

			Warn(a.Stderr, list.Volume, list.Warning)
			for _, damage := range list.Damage {
				Warn(a.Stderr, list.Volume, damage)
			}

			switch {
			case list.Error != "":
				return fmt.Errorf("cannot list the backups in %s: %s", list.Repository, list.Error)
			case list.Repository == "":
				fmt.Fprintln(a.Stderr, noRepositoryHint)
			case len(list.Backups)+len(list.Checkpoints) == 0:
				fmt.Fprintln(a.Stderr, a.explainEmptyList(list))
			}

			return nil
		})
	})
}

func (a invocation) explainEmptyList(list api.VolumeBackups) string {
	if similar := a.Project.GeneratedVolumes(list.Volume); len(similar) > 0 {
		return fmt.Sprintf("nothing is stored under the name %s; did you mean volume %s?",
			list.Volume, strings.Join(similar, " or "))
	}
	return fmt.Sprintf("%s has no backup of %s; a replica's volume needs its number, as in db.2",
		list.Repository, list.Volume)
}

func backupTable(w io.Writer, list api.VolumeBackups) {
	fmt.Fprintln(w, "ID\tTIME\tAGE\tSIZE\tCONTENTS\tNOTE")
	row := func(id string, at time.Time, size int64, dump bool, note string) {
		contents := "files"
		if dump {
			contents = "dump"
		}
		cli.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", id, cli.FormatTime(at), units.HumanDuration(time.Since(at)), units.BytesSize(float64(size)), contents, note)
	}

	if s := list.Standby; s != nil {
		row("standby", s.Time, s.Size, s.Dump, "on node "+s.Node)
	}

	all := slices.Concat(list.Backups, list.Checkpoints)
	slices.SortStableFunc(all, func(a, b api.BackupInfo) int { return b.Time.Compare(a.Time) })

	for _, b := range all {
		var note []string
		if b.Checkpoint != "" {
			note = append(note, checkpointNote(list, b))
		}

		if b.Cluster != list.Cluster {
			note = append(note, "from cluster "+b.Cluster)
		} else if !b.Current {
			note = append(note, "from a removed volume")
		}
		row(b.ID, b.Time, b.Size, b.Dump, cmp.Or(strings.Join(note, " "), "-"))
	}
}
