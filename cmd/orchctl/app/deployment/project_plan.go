package deployment

import (
	"fmt"
	"io"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// PlanLine is a statement in the plan of a project's rollback.
type PlanLine struct {
	Text    string
	Warning bool
	// Service is set instead of Text for a service that gets a new revision.
	Service *api.RollbackPlan
}

// PlanLines words a plan for the terminal and the dashboard. Its own Warnings belong before these lines.
func PlanLines(p api.ProjectRollbackPlan) (lines []PlanLine) {
	effect := func(format string, args ...any) {
		lines = append(lines, PlanLine{Text: fmt.Sprintf(format, args...)})
	}

	warn := func(format string, args ...any) {
		lines = append(lines, PlanLine{Text: fmt.Sprintf(format, args...), Warning: true})
	}

	forEach := func(names []string, add func(string, ...any), format string) {
		for _, name := range names {
			add(format, name)
		}
	}

	if p.Cancels {
		effect("project %s: the unfinished rollback ends, and services start on the same data", p.Project)
		return lines
	}

	effect("project %s returns to deployment %d", p.Project, p.To)
	if p.Outcome == fsm.Failed {
		warn("deployment %d had failed, so its services may not work", p.To)
	}

	for _, service := range p.Services {
		lines = append(lines, PlanLine{Service: &service})
	}

	added := slices.DeleteFunc(slices.Clone(p.Stop), func(name string) bool { return slices.Contains(p.Readded, name) })
	forEach(added, effect, "service %s stops, because it was added since")
	forEach(p.Readded, effect, "service %s stops until the next apply, because it was removed and added again since")
	forEach(p.Absent, effect, "service %s stays absent, because it was removed since")
	forEach(p.Start, effect, "service %s starts again")
	forEach(p.Upgraded, warn, "service %s: its image may have changed the format of the files in its volume")

	if p.DataWarning != "" {
		warn("%s", p.DataWarning)
	}

	if c := p.Checkpoint; c != nil {
		for _, name := range p.Volumes {
			effect("volume %s returns to checkpoint %s from %s ago", name, c.Name, api.FormatAge(time.Duration(c.Age)))
		}
		forEach(p.ExcludedVolumes, effect, "volume %s keeps its present data, because it has checkpoint: off")
		forEach(p.MissingVolumes, warn, "volume %s is not restored, and keeps its present data")
		effect("The project stops, and the writes since then are set aside in a checkpoint for 30 days.")
	}

	return lines
}

func printProjectRollback(w io.Writer, p api.ProjectRollbackPlan) {
	for _, line := range PlanLines(p) {
		switch {
		case line.Service != nil:
			apply.RollbackTable(w, *line.Service)
		case line.Warning:
			cli.PrintLine(w, "warning: %s", line.Text)
		default:
			cli.Fprintf(w, "%s\n", line.Text)
		}
	}
}

// NumberToFollow returns the number of the deployment that shows the progress of a rollback.
func NumberToFollow(p api.ProjectRollbackPlan) uint64 {
	if p.Idle || p.Cancels { // neither makes a deployment
		return p.Base
	}
	return p.Base + 1
}
