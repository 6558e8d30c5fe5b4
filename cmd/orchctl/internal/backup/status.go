package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/cmd/orchctl/internal/selection"
)

const noRepositoryHint = "the cluster has no backup repository; run 'orchctl backup init REPOSITORY'"

func (a Commands) backupStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "Show the newest backups, and what the loss of all machines would cost", Args: cobra.NoArgs,
		Long: `Show the backup repository, whether each node can open it now, each volume's newest backup, when
each standby copy, backup and the export was last found whole, what the loss of all machines would
cost now, and whether each project's next migration would get a whole checkpoint.

The command fails if a node that is up cannot open the repository, if the last export or a volume's
last standby copy, backup, verification or pruning has failed, or if one is overdue or damaged.`,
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

			if err := a.Print(status, func(w io.Writer) { repositoryTables(w, status) }); err != nil {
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

			return repositoryError(status)
		})
	})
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

func repositoryTables(w io.Writer, status api.RepositoryStatus) {
	if len(status.Projects) > 0 {
		defer func() {
			fmt.Fprintln(w)
			checkpointTable(w, status.Projects)
		}()
	}

	if status.Repository == "" {
		fmt.Fprintln(w, noRepositoryHint)
		checkTable(w, status)
		return
	}

	cli.Fprintf(w, "Repository: %s\n", status.Repository)
	if status.PasswordPending {
		cli.Fprintf(w, "Its password may never have been printed: run 'orchctl backup init %s'\n", status.Repository)
	}

	if status.ReadOnly {
		fmt.Fprintln(w, "Nothing is stored there in a rehearsal, or until 'orchctl backup restore' has ended.")
	} else if e := status.Export; e != nil {
		cli.Fprintf(w, "Export: %s\n", strings.TrimSuffix(fmt.Sprintf("%s; %s", timeAndAge(e.Time), e.Error), "; "))
	}
	defer lossTable(w, status.Losses)
	defer checkTable(w, status)

	fmt.Fprintln(w, "\nNODE\tRESTIC\tSTATUS")
	for _, n := range status.Nodes {
		state := cmp.Or(n.Error, "ok")
		if n.Down {
			state = "node is down"
		}
		cli.Fprintf(w, "%s\t%s\t%s\n", n.Node, cli.OrDash(n.Restic), state)
	}

	if len(status.Volumes) == 0 {
		fmt.Fprintln(w, "\nno volume has the key 'backup' in its spec")
		return
	}

	fmt.Fprintln(w, "\nVOLUME\tNEWEST\tTIME\tSTATUS")
	for _, v := range status.Volumes {
		state := "ok"
		switch {
		case v.Error != "":
			state = "backup failed: " + v.Error
		case v.PruneError != "":
			state = "pruning failed: " + v.PruneError
		case status.ReadOnly:
			state = "not stored"
		case v.Pending:
			state = "storing the standby copy"
		case v.Newest == "":
			state = "waiting for the first standby copy"
		}

		cli.Fprintf(w, "%s\t%s\t%s\t%s\n", v.Name, cli.OrDash(v.Newest), cli.FormatTime(v.Time), state)
	}
}

// checkTable shows when each standby copy, each backup and the export was last found whole.
func checkTable(w io.Writer, status api.RepositoryStatus) {
	if len(status.Volumes) == 0 && status.Export == nil {
		return
	}
	fmt.Fprintln(w, "\nLAST FOUND WHOLE\tSTANDBY COPY\tBACKUP")
	for _, v := range status.Volumes {
		backup := "-"
		if status.Repository != "" {
			backup = describeCheck(v.BackupCheck)
		}
		cli.Fprintf(w, "volume %s\t%s\t%s\n", v.Name, describeCheck(v.CopyCheck), backup)
	}
	if status.Export != nil {
		cli.Fprintf(w, "the export\t-\t%s\n", describeCheck(status.Export.Check))
	}
}

func describeCheck(check api.CheckStatus) string {
	text := "never"
	if !check.Whole.IsZero() {
		text = cli.Age(check.Whole) + " ago"
	}
	if check.Damage != "" {
		text += " (now damaged)"
	}
	return text
}
