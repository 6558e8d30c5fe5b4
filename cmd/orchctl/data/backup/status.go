package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
)

const noRepositoryHint = "the cluster has no backup repository; run 'orchctl backup init REPOSITORY'"

func (a Commands) backupStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "Show the newest backups, and what the loss of all machines would cost", Args: cobra.NoArgs,
		Long: `Say whether the backups work, and show each volume's newest backup, what the loss of all machines
would cost now, and which checkpoint each project's next new image or migration would get.

-o wide adds each node's version of restic, and when each standby copy, backup and the export was
last found whole.

The command fails if the cluster stores no backups, if none of its volumes has the key 'backup', or
if a volume with that key, or the export, is not in the repository yet. It also fails if a node that
is up cannot open the repository, or if the last export, standby copy, backup, verification or
pruning has failed, is overdue or is damaged.`,
		Example: "  orchctl backup status\n  orchctl backup status -o json | jq '.nodes[], .volumes[] | select(.error)'",
	}

	return selection.Bind(cmd, a.Session, selection.Rule{}, func(a invocation, _ []string) error {
		return a.WithSlowClient(cmd, repositoryWait, func(ctx context.Context, c *api.Client) error {
			status, err := c.RepositoryStatus(ctx)
			if errors.Is(err, api.ErrForbidden) {
				return a.printScopedStatus(ctx, c, err)
			}
			if err != nil {
				return err
			}

			volumes, err := c.Volumes(ctx, cli.WithoutSizes)
			if err != nil {
				return err
			}

			status.Volumes = slices.DeleteFunc(status.Volumes, func(v api.RepositoryVolume) bool {
				return a.Project.HidesVolume(v.Name)
			})

			status.Losses = a.visibleLosses(status.Losses)
			status.Projects = a.visibleCheckpoints(status.Projects)
			addStageErrors(status.Volumes, volumes)

			report := statusReport{RepositoryStatus: status, wide: a.Wide, undeclared: a.withoutBackup(volumes, status)}
			if err := a.Print(status, report.write); err != nil {
				return err
			}

			for _, v := range status.Volumes {
				Warn(a.Stderr, v.Name, v.Warning)
				Warn(a.Stderr, v.Name, v.CopyCheck.Warning)
				Warn(a.Stderr, v.Name, v.BackupCheck.Warning)
			}

			if e := status.Export; e != nil && e.Check.Warning != "" {
				fmt.Fprintf(a.Stderr, "warning: the export: %s\n", e.Check.Warning)
			}

			return cmp.Or(repositoryError(status), report.checkBackupsExist())
		})
	})
}

// withoutBackup returns the names of the mounted volumes that could have the key 'backup', but lack it.
func (a invocation) withoutBackup(volumes []api.VolumeInfo, status api.RepositoryStatus) (names []string) {
	for _, v := range volumes {
		declared := slices.ContainsFunc(status.Volumes, func(b api.RepositoryVolume) bool { return v.Matches(b.Name) })
		inUse := v.Recorded && len(v.Users) > 0
		inPreview := len(status.Projects) > 0 && v.Project != "" &&
			!slices.ContainsFunc(status.Projects, func(c api.NextCheckpoint) bool { return c.Project == v.Project })
		if inUse && !declared && !inPreview && !a.Project.HidesVolume(v.Name) {
			names = append(names, v.Name)
		}
	}
	return names
}

// Warn prints a warning about a volume's backups, unless it is empty.
func Warn(stderr io.Writer, volume, warning string) {
	if warning != "" {
		fmt.Fprintf(stderr, "warning: volume %s: %s\n", volume, warning)
	}
}

// addStageErrors gives each volume that has no error of the repository its damage, or the error of its first
// stage that has failed or is overdue. Without a new standby copy there is no new backup either.
func addStageErrors(list []api.RepositoryVolume, volumes []api.VolumeInfo) {
	for i, v := range list {
		list[i].Error = cmp.Or(v.Error, v.BackupCheck.Damage, v.CopyCheck.Damage)
		at := slices.IndexFunc(volumes, func(info api.VolumeInfo) bool { return info.Recorded && info.Matches(v.Name) })
		if at < 0 {
			continue
		}
		p := volumes[at].Protection
		list[i].Error = cmp.Or(list[i].Error, stageError("standby copy", p.Copy), stageError("backup", p.Backup),
			stageError("verification", p.Verification))
	}
}

func stageError(name string, stage *api.BackupStageInfo) string {
	switch {
	case stage != nil && stage.Failure != "":
		return name + ": " + stage.Failure
	case stage != nil && stage.Overdue:
		return "the " + name + " is overdue; see 'orchctl status'"
	}
	return ""
}

// repositoryError returns the first error of a status. It repeats the text, because the output may be
// JSON, or discarded by cron.
func repositoryError(status api.RepositoryStatus) error {
	var problems []string
	for _, n := range status.Nodes {
		if n.Error != "" {
			problems = append(problems, fmt.Sprintf("node %s cannot use the repository: %s", n.Node, n.Error))
		}
	}

	if status.Export != nil && status.Export.Error != "" {
		problems = append(problems, "the export: "+status.Export.Error)
	}
	if status.Export != nil && status.Export.Check.Damage != "" {
		problems = append(problems, "the export: "+status.Export.Check.Damage)
	}

	for _, v := range status.Volumes {
		if v.Error != "" {
			problems = append(problems, fmt.Sprintf("volume %s: %s", v.Name, v.Error))
		} else if v.PruneError != "" {
			problems = append(problems, fmt.Sprintf("volume %s (checked again after its next backup, or 'orchctl volume backup %[1]s'): %s", v.Name, v.PruneError))
		}
	}

	switch len(problems) {
	case 0:
		return nil
	case 1:
		return errors.New(problems[0])
	}

	return fmt.Errorf("%s, among them: %s", cli.Plural(len(problems), "error"), problems[0])
}
