package backup

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

// printScopedStatus prints the part of the status that a scoped user may read. It still fails, because success
// would say that the repository works.
func (a invocation) printScopedStatus(ctx context.Context, c *api.Client, denial error) error {
	list, err := c.NextCheckpoints(ctx)
	list = a.visibleCheckpoints(list)
	if err != nil || len(list) == 0 {
		return denial
	}
	if err := a.Print(map[string]any{"projects": list}, func(w io.Writer) { checkpointTable(w, list) }); err != nil {
		return err
	}
	return fmt.Errorf("the repository was not checked: %w", denial)
}

func (a invocation) visibleCheckpoints(list []api.NextCheckpoint) []api.NextCheckpoint {
	return slices.DeleteFunc(list, func(c api.NextCheckpoint) bool {
		return a.Project.Strict && c.Project != a.Project.Name
	})
}

func checkpointTable(w io.Writer, list []api.NextCheckpoint) {
	fmt.Fprintln(w, "The next migration would get:\nPROJECT\tCHECKPOINT\tNOTE")
	for _, c := range list {
		var notes []string
		if c.Failure != "" {
			notes = append(notes, c.Failure)
		}
		if missing := c.NotRestored(); len(missing) > 0 {
			notes = append(notes, "lacks "+strings.Join(missing, ", "))
		}
		cli.Fprintf(w, "%s\t%s\t%s\n", c.Project, checkpointExtent(c), cli.OrDash(strings.Join(notes, "; ")))
	}
}

func checkpointExtent(c api.NextCheckpoint) string {
	switch {
	case len(c.Volumes) == 0 && len(c.NotRestored()) == 0:
		return "none needed"
	case len(c.Volumes) == 0:
		return "none"
	case len(c.Skipped) > 0:
		return "partial"
	case c.Failure != "":
		return "may fail"
	case len(c.Databases) > 0:
		return "volumes only"
	}
	return "whole"
}

// checkpointNote names a checkpoint among a volume's backups, with what keeps it from restoring the whole project.
func checkpointNote(list api.VolumeBackups, b api.BackupInfo) string {
	var remarks []string
	if b.SetAside {
		remarks = append(remarks, "set aside by a rollback")
	}

	c, inHistory := list.InHistory[b.Checkpoint]
	coverage := fsm.CheckpointCoverage{Missing: c.MissingVolumes, Databases: c.MissingDatabases}
	switch {
	case list.InHistory == nil || b.Cluster != list.Cluster: // nothing more is known
	case !inHistory || !c.Status.Usable():
		remarks = append(remarks, "only for 'volume restore'")
	case !coverage.IsWhole():
		remarks = append(remarks, "partial: lacks "+coverage.Lacks())
	case c.Status == fsm.CheckpointUploading:
		remarks = append(remarks, "still uploading")
	}

	if len(remarks) == 0 {
		return "checkpoint " + b.Checkpoint
	}

	return fmt.Sprintf("checkpoint %s (%s)", b.Checkpoint, strings.Join(remarks, "; "))
}
