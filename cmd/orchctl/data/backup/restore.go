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

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
)

const backupRestoreHelp = `Bring a lost cluster back from its backup repository, on a new cluster: its projects, services,
secrets, images, certificates, settings and volumes. REPOSITORY and its credentials are given as
for 'orchctl backup init'.

The command lists what returns and what does not, and asks. It ends with what is left to do. It
replaces no service or volume, so it is safe to interrupt and to repeat, and it writes nothing to
the repository. Once it has ended, the cluster stores its own backups there. With -p, it restores
only that project, and the cluster's settings.

It fails if something cannot return, or if a service that was running stays stopped, such as one
whose volume has only a dump. Its last line names them.

--rehearse tests a recovery while the original cluster runs. It restores the data and runs each
backup.verify, but starts no service, and restores neither notifications nor the DNS login nor
the ACME account. The cluster stays a rehearsal, and never writes to the repository.`

// restoreOptions are the flags of backup restore that are not part of the request.
type restoreOptions struct {
	yes, dry bool
	at       string
	wait     time.Duration
}

func (a Commands) backupRestoreCommand() *cobra.Command {
	var request api.ClusterRestoreRequest
	var access repositoryFlags
	var o restoreOptions
	cmd := &cobra.Command{
		Use: "restore REPOSITORY --password-file FILE", Short: "Restore a lost cluster from its backup repository", Long: backupRestoreHelp, Args: cobra.ExactArgs(1),
		Example: `  orchctl backup restore 's3://my-backups/orch?region=eu-west-1' --password-file password.txt
  orchctl backup restore /mnt/backups/orch --password-file password.txt -p shop --at '2026-05-04 13:00'
  orchctl backup restore /mnt/backups/orch --password-file password.txt --rehearse`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if access.passwordFile == "" {
				return errors.New("--password-file is missing: pass a file with the password that 'orchctl backup init' printed, or - to type it")
			}
			if request.At, err = cli.ParseTime(o.at, time.Now()); err != nil {
				return fmt.Errorf("--at: %w", err)
			}
			if request.Access, err = a.repositoryRequest(cmd, args[0], access); err != nil {
				return err
			}

			request.Project, _ = a.ExplicitProject()
			return a.WithSlowClient(cmd, restorePlanWait, func(ctx context.Context, c *api.Client) error {
				return a.restoreCluster(ctx, cmd, c, request, o)
			})
		},
	}

	access.add(cmd)
	f := cmd.Flags()
	f.StringVar(&request.Cluster, "cluster", "", "ID of the cluster to restore, if the repository has several")
	f.StringVar(&o.at, "at", "", "Restore the last backups before this time, such as '2026-05-04 13:00' or 2h")
	f.BoolVar(&request.Rehearse, "rehearse", false, "Restore and verify the data, but start nothing")
	f.BoolVar(&o.dry, "dry-run", false, "Only list what would be restored")
	f.BoolVarP(&o.yes, "yes", "y", false, "Do not prompt for confirmation")
	await.AddFlag(cmd, &o.wait, 10*time.Minute, "the services that were started are healthy")
	return cmd
}

// restorePlanWait replaces the default of --timeout, which limits only the plan.
const restorePlanWait = 15 * time.Minute

// restoreWithProgress prints each step of a restore, and repeats a step that lasts.
func (a Commands) restoreWithProgress(
	ctx context.Context, c *api.Client, request api.ClusterRestoreRequest,
) (api.ClusterRestoreReport, error) {
	done := await.StepNamed(a.Session, "the node is reading the export from the repository")
	defer func() { done() }()

	return c.RestoreCluster(ctx, request, func(text string) {
		done()
		if !a.HidesProgress() {
			fmt.Fprintln(a.Stderr, cli.OneLine(text))
		}
		done = await.StepNamed(a.Session, text)
	})
}

func (a Commands) restoreCluster(
	ctx context.Context, cmd *cobra.Command, c *api.Client, request api.ClusterRestoreRequest, o restoreOptions,
) error {
	request.Dry = true
	report, err := a.restoreWithProgress(ctx, c, request)
	if err != nil {
		return err
	}
	if o.dry {
		return a.Print(report, func(w io.Writer) { describeRestorePlan(w, report) })
	}

	if a.Output != "json" {
		err = a.Print(nil, func(w io.Writer) { describeRestorePlan(w, report) })
	} else if !o.yes {
		describeRestorePlan(a.Stderr, report)
	}
	if err == nil && !report.Unchanged {
		if err := a.Confirm(cmd, o.yes, "\nRestore this?"); err != nil {
			return err
		}

		request.Dry = false
		request.Cluster = report.Cluster
		request.At = report.At
		report, err = a.restoreWithProgress(cmd.Context(), c, request)
		if cmd.Context().Err() != nil {
			err = errors.New("interrupted")
		}
	}

	if err != nil && o.at != "" { // it may be relative
		return fmt.Errorf("%w\nthe restore has not ended: repeat the command with --at %s, which continues it", err, request.At.Format(time.RFC3339))
	} else if err != nil {
		return fmt.Errorf("%w\nthe restore has not ended: repeat the command, which continues it", err)
	}

	if len(report.Failures) > 0 {
		return errors.Join(a.Print(report, func(io.Writer) {}), restoreFailure(report, request.Rehearse))
	}

	unhealthy := a.waitForRestored(cmd, c, report, o.wait)
	err = a.Print(report, func(w io.Writer) { describeRestoreResult(w, report, request.Rehearse) })
	return errors.Join(err, unhealthy, a.checkEverythingIsBack(report, request.Rehearse))
}

// checkEverythingIsBack fails if a restore that has ended leaves something missing or stopped.
func (a Commands) checkEverythingIsBack(report api.ClusterRestoreReport, rehearsal bool) error {
	var missing []string
	if report.Exported.IsZero() && !rehearsal {
		missing = append(missing, "cannot return: the services, because there is no export")
	}
	if len(report.Lost) > 0 {
		missing = append(missing, "cannot return: "+strings.Join(report.Lost, ", "))
	}
	if len(report.Stopped) > 0 && !rehearsal {
		missing = append(missing, "still stopped: "+strings.Join(report.Stopped, ", "))
	}
	if len(missing) == 0 {
		return nil
	}

	steps := "under 'Left to do'"
	if a.Output == "json" {
		steps = "in the output's key 'next'"
	}
	return fmt.Errorf("not everything is back (%s): follow the steps %s",
		cli.OneLine(strings.Join(missing, "; ")), steps)
}

func restoreFailure(report api.ClusterRestoreReport, rehearsal bool) error {
	text := "the restore has not ended, and no backup is stored until it has: fix this, and repeat the command"
	if rehearsal {
		text = "the rehearsal has failed"
	} else if report.Ended {
		text = "the restore has ended without these steps; repeat the command to try them again"
	}
	for _, failure := range report.Failures {
		text += "\n  " + cli.OneLine(failure)
	}
	return errors.New(text)
}

// waitForRestored does not wait while a service stays stopped, because the others may need that one.
func (a Commands) waitForRestored(
	cmd *cobra.Command, c *api.Client, report api.ClusterRestoreReport, wait time.Duration,
) error {
	if wait == 0 || len(report.Started) == 0 || len(report.Stopped) > 0 {
		return nil
	}

	progress := func(s api.Status) (pending string, err error) {
		for _, sv := range s.Services {
			switch text := fmt.Sprintf("service %s is %s: %s", sv.Name, sv.State, sv.Cause); {
			case !slices.Contains(report.Started, sv.Name) || sv.State == api.StateHealthy || sv.State == api.StateCompleted:
			case sv.State == api.StateFailed, sv.UnpassedCheck.IsOverdue():
				return "", errors.New(text)
			default:
				pending = cmp.Or(pending, text)
			}
		}

		return pending, nil
	}

	err := await.Poll(cmd.Context(), a.Session, c, wait, (*api.Client).Status, progress)
	if err != nil {
		return fmt.Errorf("the restore has ended, but not every service is healthy; see 'orchctl status': %w", err)
	}

	return nil
}

func describeRestorePlan(w io.Writer, report api.ClusterRestoreReport) {
	if report.Exported.IsZero() {
		fmt.Fprintf(w, "Cluster %s has stored no export, so only its volumes can return.\n", cli.OneLine(report.Cluster))
	} else {
		fmt.Fprintf(w, "Cluster %s, with its specs and settings of %s.\n", cli.OneLine(report.Cluster), timeAndAge(report.Exported))
	}

	fmt.Fprintln(w, "\nPROJECT\tSERVICES\tVOLUMES\tOLDEST DATA")
	for _, p := range report.Projects {
		cli.Fprintf(w, "%s\t%d\t%d\t%s\n", cli.OrDash(p.Name), len(p.Services), len(p.Volumes), timeAndAge(p.Data))
	}

	for _, p := range report.Projects {
		lines := p.Problems
		if len(p.Kept) > 0 {
			lines = append(lines, "left as they are, because they exist: "+strings.Join(p.Kept, ", "))
		}
		if len(lines) > 0 {
			fmt.Fprintf(w, "\n%s:\n", cmp.Or(cli.OneLine(p.Name), "Without a project"))
		}

		for _, line := range lines {
			fmt.Fprintf(w, "  %s\n", cli.OneLine(line))
		}
	}

	if len(report.Settings) > 0 {
		fmt.Fprintf(w, "\nSettings: %s\n", cli.OneLine(strings.Join(report.Settings, ", ")))
	}

	for _, warning := range report.Warnings {
		fmt.Fprintf(w, "\nwarning: %s\n", cli.OneLine(warning))
	}
}

func timeAndAge(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return fmt.Sprintf("%s (%s ago)", cli.FormatTime(t), cli.Age(t))
}

func describeRestoreResult(w io.Writer, report api.ClusterRestoreReport, rehearsal bool) {
	volumes := 0
	for _, p := range report.Projects {
		volumes += len(p.Volumes)
	}

	switch {
	case report.Unchanged:
		fmt.Fprintln(w, "\nNothing was changed: the cluster has all that this command can restore.")
	case rehearsal:
		fmt.Fprintf(w, "\nThe rehearsal has restored %s and verified %s. No service was started.\n",
			cli.Plural(volumes, "volume"), cli.Plural(len(report.Verified), "backup"))
	default:
		fmt.Fprintf(w, "\nThe restore has ended. This run has restored %s and started %s.\n", cli.Plural(volumes, "volume"), cli.Plural(len(report.Started), "service"))
	}

	if len(report.Started) > 0 && len(report.Stopped) > 0 {
		fmt.Fprintln(w, "It has not waited for them, because they may need a service that is stopped: see 'orchctl status'.")
	}

	fmt.Fprintln(w, "\nLeft to do:")
	for i, step := range report.Next {
		fmt.Fprintf(w, "%d. %s\n", i+1, cli.OneLine(step.What))
		for _, command := range step.Commands {
			fmt.Fprintf(w, "     %s\n", strings.ReplaceAll(fsm.PlainText(command), "\n", " "))
		}
	}
}
