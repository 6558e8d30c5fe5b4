package deployment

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

func (a invocation) projectHistory(ctx context.Context, c *api.Client) error {
	list, err := c.Deployments(ctx, a.Project.Name)
	if err != nil {
		return err
	}

	return a.Print(list, func(w io.Writer) {
		table := historyTable{noun: "deployment", wide: a.Wide, minor: []string{"SERVICES"}, headers: []string{
			"NUMBER", "WHEN", "BY", "WHAT", "SERVICES", "OUTCOME", "MIGRATED", "CHECKPOINT", "WAY BACK"}}
		for _, d := range list {
			table.add(deploymentRow(d, a.Wide), deploymentDetails(d)...)
		}
		table.print(w)

		if len(list) > 0 && list[0].DataAdvice != "" {
			fmt.Fprintln(w)
			cli.PrintLine(w, "%s", list[0].DataAdvice)
		}
	})
}

// deploymentDetails returns what the history says about a deployment below its table.
func deploymentDetails(d api.DeploymentInfo) []string {
	details := []string{strings.Join(d.Changes, ", "), d.Reason, d.Progress}
	if d.RolledBackBy != 0 {
		details = append(details, fmt.Sprintf("rolled back by deployment %d", d.RolledBackBy))
	}
	if d.CheckpointLacks != "" {
		details = append(details, "its checkpoint lacks "+d.CheckpointLacks)
	}
	if d.WayBack != nil && d.WayBack.Summary != wayBackCell(d) {
		details = append(details, "way back: "+d.WayBack.Summary)
	}

	return slices.DeleteFunc(details, func(text string) bool { return text == "" })
}

func wayBackCell(d api.DeploymentInfo) string {
	if d.WayBack == nil {
		return "unknown"
	}
	brief, _, _ := strings.Cut(d.WayBack.Summary, ": ")
	return brief
}

func deploymentRow(d api.DeploymentInfo, wide bool) cli.Cells {
	changed := slices.Sorted(maps.Keys(d.Revisions))
	for _, name := range d.Dropped {
		changed = append(changed, "-"+name)
	}

	services := strings.Join(changed, ",")
	why := strings.TrimSpace(d.Commit + " " + d.Why)
	if d.Subject != "" {
		why += " (" + d.Subject + ")"
	}

	when := cli.Age(d.At) + " ago"
	if wide {
		when = cli.FormatTime(d.At)
	}

	what := d.Command
	outcome := string(d.Outcome)
	switch d.RollbackType() {
	case fsm.RollbackOfData:
		what += fmt.Sprintf(" to %d with data", d.To)
	case fsm.RollbackOfCode:
		what += fmt.Sprintf(" to %d", d.To)
	case fsm.RollbackAfterFailure:
		outcome += fmt.Sprintf(", back to %d", d.To)
	}

	if d.ImagesFrom != "" {
		what += strings.TrimSuffix(", images from "+d.ImagesFrom+"@"+d.ImagesCommit, "@")
	}

	migrated := "no"
	if d.Migrated {
		migrated = "yes"
	} else if d.NewImage {
		migrated = "maybe"
	}

	checkpoint := "-"
	if c := d.Checkpoint; c != nil {
		checkpoint = strings.TrimSuffix(c.Name+" "+string(c.Status), " "+string(fsm.CheckpointStored))
	} else if d.NoCheckpoint {
		checkpoint = "no checkpoint"
	}

	if d.CheckpointLacks != "" {
		checkpoint += " partial"
	}

	return cli.Sprintf("%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s", d.Number, when, cli.OrDash(d.By),
		strings.TrimSuffix(what+": "+why, ": "), cli.OrDash(services), outcome, migrated, checkpoint, wayBackCell(d))
}
