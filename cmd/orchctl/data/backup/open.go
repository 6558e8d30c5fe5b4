package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
	"orch/fsm/appspec"
)

type openFlags struct {
	from, at string
	keep     time.Duration
}

func (a Commands) backupOpenCommand() *cobra.Command {
	var f openFlags
	cmd := &cobra.Command{
		Use: "open [SERVICE...]", Short: "Start a closed copy of a project on its earlier data",
		Long: `Restore a project's backups into a copy that reaches nothing else, so that you can read earlier data
while the project runs. It starts the named services, or else those that mount a restored volume,
with the revisions of that time. No before command, one-time service or job runs.

Without --from or --at, each volume gets its newest backup or checkpoint. Opening a backup and using
the copy need the role admin. Ctrl-C removes a copy that is not healthy yet.`,
		Example: "  orchctl backup open --at '2026-03-01 14:00'\n  orchctl backup open db --from cp-4711 --keep 4h",
		Args:    cobra.ArbitraryArgs,
	}

	cmd.Flags().StringVar(&f.from, "from", "", "Open the backup or checkpoint with this `ID`")
	cmd.Flags().StringVar(&f.at, "at", "", "Open each volume's newest backup up to this `TIME`, such as 14:00 or 2h")
	cmd.Flags().DurationVar(&f.keep, "keep", time.Hour, "How long the copy stays once it is healthy, at most 24h")

	rule := selection.Rule{Args: selection.AllArgs, Whole: true, Changes: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, services []string) error {
		request, err := f.request(cmd, services)
		if err != nil {
			return err
		}

		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			project, err := a.projectOf(ctx, c, services)
			if err != nil {
				return err
			}

			// The copy is another project than the one that was chosen.
			opened, err := apply.OpenBackup(api.WithProjects(cmd.Context(), nil), a.Session, c,
				apply.OpenBackupOptions{Project: project, Request: request, Keep: f.keep, Begun: a.describeOpening})
			if err != nil {
				return err
			}

			opened.After = 0 // it is only for the wait
			return a.Print(opened, func(w io.Writer) { describeOpened(w, opened) })
		})
	})
}

func (f openFlags) request(cmd *cobra.Command, services []string) (r api.OpenBackupRequest, err error) {
	given := cmd.Flags().Changed
	switch {
	case given("from") && given("at"):
		return r, errors.New("--from and --at both choose the data: give one of them")
	case given("from") && f.from == "":
		return r, errors.New(`--from "": expected the ID of a backup, or a checkpoint such as cp-4711`)
	case given("at") && f.at == "":
		return r, errors.New(`--at "": expected a time such as '2026-03-01 14:00'`)
	case f.keep < time.Second || f.keep > api.MaxOpenedBackupTTL:
		return r, fmt.Errorf("--keep %s: expected 1s to 24h", appspec.FormatDuration(f.keep))
	}

	now := time.Now()
	at, err := cli.ParseTime(f.at, now)
	if err != nil {
		return r, fmt.Errorf("--at %.80q: %w", f.at, err)
	}
	if at.After(now) {
		return r, fmt.Errorf("--at %.80q is in the future: expected a time up to %s", f.at, cli.FormatTime(now))
	}

	return api.OpenBackupRequest{Services: services, From: f.from, At: at}, nil
}

// projectOf returns the project of the first service, or else the chosen one.
func (a invocation) projectOf(ctx context.Context, c *api.Client, services []string) (string, error) {
	if len(services) == 0 {
		return a.Project.Name, nil
	}
	projects, err := c.Projects(ctx)
	if err != nil {
		return "", err
	}
	for _, p := range projects {
		if slices.ContainsFunc(p.Services, func(s api.ProjectService) bool { return s.Name == services[0] }) {
			return p.Name, nil
		}
	}
	return "", fmt.Errorf("%w: %.80q in any project; 'orchctl project ls' lists them", fsm.ErrNoSuchService, services[0])
}

// describeOpening comes before the download, so that a user who meant other data can press Ctrl-C.
func (a invocation) describeOpening(b api.OpenedBackup) {
	for _, v := range b.Volumes {
		cli.Fprintf(a.Stderr, "volume %s gets the data of %s, from %s\n", v.Name, cli.FormatTime(v.Time), v.From)
	}
	for _, s := range b.Services {
		if s.RanThen {
			cli.Fprintf(a.Stderr, "service %s gets revision %d (%s), which ran then\n", s.Name, s.Revision, s.Image)
		} else {
			cli.Fprintf(a.Stderr, "service %s gets revision %d (%s): %s\n", s.Name, s.Revision, s.Image, s.Reason)
		}
	}
	for _, note := range b.Notes {
		cli.Fprintf(a.Stderr, "note: %s\n", note)
	}
}

func describeOpened(w io.Writer, b api.OpenedBackup) {
	cli.Fprintf(w, "the backup is open as project %s until %s\n", b.Project, cli.FormatTime(b.Expires))
	for _, s := range b.Services {
		port := "PORT"
		if s.Port != 0 {
			port = strconv.Itoa(s.Port)
		}
		cli.Fprintf(w, "  orchctl exec -p %s %s -- COMMAND\n", b.Project, s.Name)
		cli.Fprintf(w, "  orchctl forward -p %s %s 0:%s\n", b.Project, s.Name, port)
	}
	cli.Fprintf(w, "  orchctl preview rm %s -p %s\n", b.Name, b.Parent)
}
