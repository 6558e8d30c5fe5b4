package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
)

// backupNowResult is what `backup now` prints as JSON.
type backupNowResult struct {
	Volumes []api.BackupProgress `json:"volumes"`
	Export  *api.ExportStatus    `json:"export,omitempty"`
	Losses  []api.Loss           `json:"losses,omitempty"`
}

func (a Commands) backupNowCommand() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "now", Short: "Back up all volumes and the cluster's export, and wait", Args: cobra.NoArgs,
		Long: `Back up every volume that has the key 'backup', and store an export of the projects, specs and
settings. The command fails if one of these does, and ends with what the loss of all machines
would still cost. With -p, it leaves out the volumes of other projects. Ctrl-C only stops the waiting.

Where damage is known, the command reads the new backup back, and fails unless it is whole.`,
		Example: "  orchctl backup now",
	}
	await.AddFlag(cmd, &wait, 6*time.Hour, "everything is stored")
	return selection.Bind(cmd, a.Session, selection.Rule{}, func(a invocation, _ []string) error {
		return a.WithSlowClient(cmd, repositoryWait, func(ctx context.Context, c *api.Client) error {
			return a.backUpEverything(ctx, cmd, c, wait)
		})
	})
}

func (a invocation) backUpEverything(ctx context.Context, cmd *cobra.Command, c *api.Client, wait time.Duration) error {
	status, err := c.RepositoryStatus(ctx)
	if err != nil {
		return err
	}

	result := backupNowResult{Volumes: []api.BackupProgress{}}
	if result.Export, err = c.RequestExport(ctx); err != nil {
		return err
	}

	volumes := slices.DeleteFunc(status.Volumes, func(v api.RepositoryVolume) bool {
		return a.Project.HidesVolume(v.Name)
	})

	requests, failures := requestBackups(ctx, c, volumes)
	if wait == 0 {
		return errors.Join(append(failures, a.PrintResult(result, "%d backups were requested; watch them with 'orchctl backup status'", len(requests)))...)
	}

	deadline := time.Now().Add(wait)
	for _, v := range volumes {
		if request, ok := requests[v.Name]; ok && cmd.Context().Err() == nil {
			progress, err := a.awaitBackup(cmd, c, v.Name, request, deadline, wait)
			if err != nil {
				failures = append(failures, err)
			} else {
				result.Volumes = append(result.Volumes, progress...)
			}
		}
	}

	exported := false
	if result.Export != nil {
		err := a.awaitExport(cmd, c, result.Export, deadline, wait)
		exported = err == nil
		failures = append(failures, err)
	}

	if cli.IsInterrupted(cmd.Context()) {
		return errors.Join(append(failures,
			errors.New("interrupted; the backups that were requested go on: see 'orchctl backup status'"))...)
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout)
	defer cancel()

	status, err = c.RepositoryStatus(ctx)
	status.Losses = a.visibleLosses(status.Losses)
	result.Losses = status.Losses
	return errors.Join(append(failures, err, a.Print(result, func(w io.Writer) {
		for _, p := range result.Volumes {
			describeNewBackup(w, p)
		}
		if exported {
			cli.Fprintf(w, "the export is stored as %s\n", result.Export.ID)
		}

		lossTable(w, status)
		if hosts := status.HostNodes(); len(hosts) > 0 {
			fmt.Fprintln(w)
			cli.PrintLine(w, "%s", localRepositoryWarning(hosts))
			cli.PrintLine(w, "%s", moveRepositoryAdvice)
		}
	}))...)
}

// requestBackups returns the accepted requests by volume.
func requestBackups(
	ctx context.Context, c *api.Client, volumes []api.RepositoryVolume,
) (requests map[string]api.BackupRequest, failures []error) {
	requests = map[string]api.BackupRequest{}
	for _, v := range volumes {
		// A second request would pause the containers again, but it also ends the delay after a failure.
		if _, requested := requests[v.Name]; requested && v.Error == "" {
			continue
		}

		request, err := c.BackUpVolume(ctx, v.Name)
		if err != nil {
			failures = append(failures, fmt.Errorf("back up volume %s: %w", v.Name, err))
			continue
		}

		for _, key := range append(request.With, v.Name) {
			requests[key] = request
		}
	}

	return requests, failures
}

func (a invocation) awaitExport(
	cmd *cobra.Command, c *api.Client, result *api.ExportStatus, deadline time.Time, wait time.Duration,
) error {
	progress := func(status *api.ExportStatus) (string, error) {
		if status == nil {
			return "", errors.New("exports were turned off")
		}

		*result = *status
		if status.Pending {
			return "the leader is " + cmp.Or(status.Progress, "storing the export"), nil
		}
		if status.Error != "" {
			return "", errors.New(status.Error)
		}

		if status.Checking {
			return "reading the export back, because an earlier one was damaged", nil
		}
		if status.Check.Damage != "" {
			return "", errors.New(status.Check.Damage)
		}
		return "", nil
	}

	err := await.PollUntil(cmd.Context(), a.Session, c, deadline, wait, (*api.Client).Export, progress)
	if err != nil {
		return fmt.Errorf("store the export: %w", err)
	}

	return nil
}

func (a invocation) visibleLosses(losses []api.Loss) []api.Loss {
	return slices.DeleteFunc(losses, func(l api.Loss) bool { return a.Project.Strict && l.Project != "" && l.Project != a.Project.Name })
}
