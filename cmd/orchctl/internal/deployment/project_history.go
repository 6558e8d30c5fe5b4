package deployment

import (
	"context"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

// longCellRE matches a reason or subject that the table of deployments shortens, unless it is wide.
var longCellRE = regexp.MustCompile(`(?s)^(.{31}).{2,}`)

func (a invocation) projectHistory(ctx context.Context, c *api.Client) error {
	list, err := c.Deployments(ctx, a.Project.Name)
	if err != nil {
		return err
	}

	return a.Print(list, func(w io.Writer) {
		fmt.Fprintln(w, "NUMBER\tWHEN\tBY\tWHAT\tSERVICES\tOUTCOME\tMIGRATED\tCHECKPOINT\tWAY BACK")
		for _, d := range list {
			cli.Fprintf(w, "%s\n", deploymentRow(d, a.Wide))
		}

		if len(list) == 0 {
			return
		}

		for _, note := range []string{list[0].Reason, list[0].Progress} {
			if note != "" {
				cli.Fprintf(w, "\ndeployment %d: %s\n", list[0].Number, note)
			}
		}

		if list[0].DataAdvice != "" {
			cli.Fprintf(w, "\n%s\n", list[0].DataAdvice)
		}
	})
}

func deploymentRow(d api.DeploymentInfo, wide bool) cli.Cells {
	changed := slices.Sorted(maps.Keys(d.Revisions))
	for _, name := range d.Dropped {
		changed = append(changed, "-"+name)
	}

	services := strings.Join(changed, ",")
	why := strings.TrimSpace(d.Commit + " " + d.Why)
	subject := d.Subject
	when := cli.FormatTime(d.At)
	if !wide {
		when = cli.Age(d.At) + " ago"
		why = longCellRE.ReplaceAllString(why, "$1…")
		subject = longCellRE.ReplaceAllString(subject, "$1…")
	}
	if subject != "" {
		why += " (" + subject + ")"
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
	}

	checkpoint := "-"
	if c := d.Checkpoint; c != nil {
		checkpoint = strings.TrimSuffix(c.Name+" "+string(c.Status), " "+string(fsm.CheckpointStored))
	} else if d.NoCheckpoint {
		checkpoint = "no checkpoint"
	}

	if d.CheckpointLacks != "" {
		checkpoint += " (lacks " + d.CheckpointLacks + ")"
	}

	wayBack := "unknown" // the node is too old to say
	if d.WayBack != nil {
		wayBack = d.WayBack.Summary
	}

	return cli.Sprintf("%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s", d.Number, when, cli.OrDash(d.By),
		strings.TrimSuffix(what+": "+why, ": "), cli.OrDash(services), outcome, migrated, checkpoint, wayBack)
}
