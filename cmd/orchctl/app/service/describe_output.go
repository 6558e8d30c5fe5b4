package service

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// How much of each list fits on the screen. JSON has the whole lists.
const (
	crashLines    = 10
	maxContainers = 6
	maxRevisions  = 3
	maxEvents     = 6
	maxItems      = 6  // of one setting
	maxItemLength = 60 // in characters
)

// description is the description of a service.
type description struct {
	api.ServiceStatus
	// Config is absent if the user's role may not read the spec.
	Config     map[string][]string `json:"config,omitempty"`
	Containers []api.Row           `json:"containers"`
	Revisions  []api.RevisionInfo  `json:"revisions"` // newest first
	Events     []api.Event         `json:"events"`
	LastCrash  *api.CrashLog       `json:"last_crash,omitempty"`
	// Warnings say why LastCrash may not be the latest.
	Warnings []string `json:"warnings,omitempty"`
}

// SetCrashLogs keeps the latest of the crash logs that the nodes have sent, unless it is of an earlier service of that name.
func (d *description) SetCrashLogs(logs []api.CrashLog, err error) {
	if err != nil {
		d.Warnings = append(d.Warnings, "cannot read the crash logs: "+err.Error())
	}
	for _, l := range logs {
		if l.Number == 0 {
			d.Warnings = append(d.Warnings, fmt.Sprintf("node %s did not send its crash logs: %s", l.Node, l.How))
		} else if !l.Ended.Before(d.Created) && (d.LastCrash == nil || l.Ended.After(d.LastCrash.Ended)) {
			d.LastCrash = &l
		}
	}
}

// Write prints the description to a tabwriter. A failing service begins with the cause and its last output.
func (d description) Write(w io.Writer, wide bool) {
	state := cli.ServiceState(d.ServiceStatus, " and ")
	headline := fmt.Sprintf("%s is %s (%d of %d ready)", d.Name, state, d.Ready, d.Desired)
	if d.State == api.StateFailed || d.State == api.StateCompleted {
		headline = fmt.Sprintf("%s has %s", d.Name, d.State)
	}
	if cause := cmp.Or(d.Cause, cli.FailedRollout(d.ServiceStatus)); cause != "" {
		headline += ": " + cli.OneLine(cause)
	}
	fmt.Fprintln(w, headline)

	for _, a := range cli.RequestAlerts(d.ServiceStatus) {
		fmt.Fprintf(w, "%s\n  %s\n", a.Summary(), cli.OneLine(a.Advice))
	}

	for _, e := range slices.Backward(d.Events) {
		if e.Kind == fsm.EventOOMKilled { // the state does not show it, and later events may push it off the screen
			fmt.Fprintf(w, "warning: %s ago on %s: %s\n", cli.Age(e.At), cli.OneLine(e.Node), cli.OneLine(e.Reason))
			break
		}
	}

	crashFirst := d.State == api.StateCrashing || d.State == api.StateFailed
	if crashFirst {
		d.writeLastCrash(w)
	}

	d.writeConfig(w)
	if len(d.Containers) > 0 {
		d.writeContainers(w, cli.TableWidth(wide))
	}

	d.writeRevisions(w)
	if events := cli.FoldEvents(d.Events); len(events) > 0 {
		fmt.Fprintln(w)
		latest := events[max(0, len(events)-maxEvents):]
		cli.NewEventTable(w, cli.Narrow).PrintFolded(latest) // the tabwriter's Flush reports errors
	}

	if !crashFirst {
		d.writeLastCrash(w)
	}
}

func (d description) writeConfig(w io.Writer) {
	replicas := fmt.Sprint(d.Desired)
	if d.Scaling != "" && d.Min == d.Max {
		replicas += fmt.Sprintf(" (%d in its file)", d.Max)
	} else if d.Scaling != "" {
		replicas += fmt.Sprintf(" (%d to %d)", d.Min, d.Max)
	} else if d.Min != d.Max {
		replicas += fmt.Sprintf(" (%d to %d; %s)", d.Min, d.Max, d.ScaleReason)
	}

	worker := ""
	if d.Worker {
		worker = "it has never listened, so it gets no extra container without x-orch: {rollout: {order: start-first}}"
	}

	fmt.Fprintln(w)
	for _, line := range [][2]string{{"project", d.Project}, {"image", d.Image},
		{"address", strings.Join(cli.Addresses(d.ServiceStatus), ", ")}, {"replicas", replicas},
		{"scaling", d.Scaling}, {"worker", worker}} {
		if line[1] != "" {
			cli.Fprintf(w, "%s:\t%s\n", line[0], cli.OneLine(line[1]))
		}
	}

	shortened := false
	for _, key := range slices.Sorted(maps.Keys(d.Config)) {
		if key == otherKeys {
			continue
		}

		values := d.Config[key]
		var items []string
		for _, value := range values[:min(len(values), maxItems)] {
			limit := maxItemLength * max(1, 3-len(values))
			if text := []rune(cli.OneLine(value)); len(text) > limit {
				value, shortened = string(text[:limit])+"…", true
			}
			items = append(items, cli.OneLine(value))
		}

		if more := len(values) - maxItems; more > 0 {
			items, shortened = append(items, fmt.Sprintf("and %d more", more)), true
		}
		cli.Fprintf(w, "%s:\t%s\n", key, strings.Join(items, ", "))
	}

	if others := d.Config[otherKeys]; len(others) > 0 {
		cli.Fprintf(w, "%s:\t%s\n", otherKeys, strings.Join(others, ", "))
		shortened = true
	}

	if d.Config == nil {
		fmt.Fprintln(w, "(the other settings need the deploy role)")
	} else if shortened {
		cli.Fprintf(w, "('orchctl get %s' prints all settings)\n", d.Name)
	}
}

func (d description) writeContainers(w io.Writer, wide cli.TableWidth) {
	var failing, healthy []api.Row
	for _, r := range d.Containers {
		if r.State == api.StateHealthy {
			healthy = append(healthy, r)
		} else {
			failing = append(failing, r)
		}
	}
	fmt.Fprintln(w)
	cli.ContainerTable(w, append(failing, healthy...)[:min(len(d.Containers), maxContainers)], wide)
	if more := len(d.Containers) - maxContainers; more > 0 {
		cli.Fprintf(w, "(and %d more: see 'orchctl ps %s')\n", more, d.Name)
	}
}

func (d description) writeRevisions(w io.Writer) {
	fmt.Fprintln(w, "\nREVISION\tAT\tBY\tOUTCOME\tCHANGE")
	for _, r := range d.Revisions[:min(len(d.Revisions), maxRevisions)] {
		var changes []string
		for _, c := range r.Changes[:min(len(r.Changes), maxItems)] {
			text := cli.DisplayName(c.Key)
			if c.Key == "image" {
				text += " " + c.To
			}
			changes = append(changes, text)
		}

		if more := len(r.Changes) - maxItems; more > 0 {
			changes = append(changes, fmt.Sprintf("and %d more", more))
		}

		change := cmp.Or(strings.Join(changes, ", "), r.Why, "image "+r.Image)
		if r.From != 0 {
			change = fmt.Sprintf("rollback to revision %d", r.From)
		}
		cli.Fprintf(w, "%d\t%s\t%s\t%s\t%s\n",
			r.Revision, r.At.Local().Format(time.DateTime), cli.OneLine(cmp.Or(r.By, "-")), r.Outcome, cli.OneLine(change))
	}
}

func (d description) writeLastCrash(w io.Writer) {
	if l := d.LastCrash; l != nil {
		cli.Fprintf(w, "\nLast crash: %s/%d on %s, %s ago: %s\n", l.Service, l.Number, l.Node, cli.Age(l.Ended), cli.OneLine(l.How))
		for line := range strings.Lines(cmp.Or(fsm.PlainText(l.Text), "(no output)")) {
			fmt.Fprintln(w, "  | "+strings.ReplaceAll(strings.TrimRight(line, "\n"), "\t", "    "))
		}
	}
	for _, warning := range d.Warnings {
		fmt.Fprintln(w, "warning:", cli.OneLine(warning))
	}
}
