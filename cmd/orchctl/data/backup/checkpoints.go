package backup

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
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

// CheckpointLimits says what even a whole checkpoint does not cover.
const CheckpointLimits = "No checkpoint covers host mounts, volumes with scope: node, or databases outside the project."

func checkpointTable(w io.Writer, list []api.NextCheckpoint) {
	t := table{header: []string{"PROJECT", "CHECKPOINT", "NOTE"}}
	for _, c := range list {
		var notes []string
		if c.Failure != "" {
			notes = append(notes, c.Failure)
		}
		if gaps := CheckpointGaps(c); len(gaps) > 0 {
			notes = append(notes, "lacks "+strings.Join(gaps, ", "))
		}
		t.rows = append(t.rows, []string{c.Project, checkpointExtent(c), cli.OrDash(strings.Join(notes, "; "))})
	}

	fmt.Fprintln(w, "The next new image or migration would get:")
	t.write(w)
	fmt.Fprintln(w, "\n"+CheckpointLimits)
}

// CheckpointGaps describes the data that the checkpoint before a new image would lack, with each reason once.
func CheckpointGaps(c api.NextCheckpoint) (gaps []string) {
	if len(c.Databases) > 0 {
		gaps = append(gaps, nameAll("database", c.Databases)+" (attached: see 'orchctl postgres restore')")
	}

	var volumes groupedNames
	for _, skipped := range c.Skipped {
		volumes.add(skipped.Name, skipped.Reason)
	}
	for _, name := range c.Off {
		volumes.add(name, "it has checkpoint: off")
	}
	for _, name := range slices.Sorted(maps.Keys(c.SlowPauses)) {
		volumes.add(name, "its pause is slow, so it needs 'checkpoint: required' unless a migration is declared")
	}

	for _, group := range volumes {
		reason := group.text
		if len(group.names) > 1 {
			reason = "for each, " + reason
		}
		gaps = append(gaps, nameAll("volume", group.names)+" ("+reason+")")
	}

	return gaps
}

func checkpointExtent(c api.NextCheckpoint) string {
	switch {
	case len(c.Volumes) == 0 && len(CheckpointGaps(c)) == 0:
		return "none needed"
	case len(c.Volumes) == 0:
		return "none"
	case len(c.Skipped) > 0 || len(c.SlowPauses) > 0:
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
