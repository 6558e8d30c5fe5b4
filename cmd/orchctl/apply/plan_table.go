package apply

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// maxIdleLines is the largest number of services in a file for which each unchanged one gets a line.
const maxIdleLines = 3

// planPrinter prints the plan of one service.
type planPrinter struct {
	Result
	w     io.Writer
	notes *shownNotes
	// all is set by --dry-run and --verbose. several is set if the file has other services.
	all, several bool
	promotes     bool // set by --images-from
	// shared is nil if each service has all lines about its volumes, as with --verbose.
	shared *sharedVolumeLines
}

// printPlans prints the plan of each service. In a large project, unchanged ones without a remark share a line.
func (a *applier) printPlans(plans []Result) error {
	var shared *sharedVolumeLines
	if len(plans) > 1 && !a.verbose {
		shared = &sharedVolumeLines{backups: map[string][]string{}}
	}

	texts, unchanged := make([]strings.Builder, len(plans)), []string{}
	for i, p := range plans {
		planPrinter{Result: p, w: &texts[i], notes: &a.notes, all: a.showsAll(), several: len(plans) > 1,
			promotes: a.imagesFrom != "", shared: shared}.print()
		hasRemark := strings.Count(texts[i].String(), "\n") != 1 || p.Build != "" || p.ImageUnchecked
		if p.Idle() && !p.Dropped && !hasRemark {
			unchanged = append(unchanged, p.Service)
		}
	}

	merge := len(unchanged) > 1 && len(plans) > maxIdleLines
	return a.Print(nil, func(w io.Writer) {
		for i, p := range plans {
			if !merge || !slices.Contains(unchanged, p.Service) {
				io.WriteString(w, texts[i].String())
			}
		}
		if merge {
			cli.PrintLine(w, "nothing changes in %d services: %s", len(unchanged), strings.Join(unchanged, ", "))
		}
		if shared != nil {
			shared.printBackups(w)
		}
	})
}

// RollbackTable prints the plan of a rollback in the form of an apply's.
func RollbackTable(w io.Writer, p api.RollbackPlan) {
	brief := &api.Plan{Service: p.Service, Base: p.Left, Revision: p.Left + 1, Changes: p.Changes}
	update := Result{Plan: *cmp.Or(p.Update, brief)} // the services in a project's plan have no Update
	planPrinter{Result: update, w: w, notes: &shownNotes{}}.print()

	for _, risk := range update.dataRisks() {
		cli.PrintLine(w, "warning: %s", risk)
	}
	if p.Warning != "" {
		cli.PrintLine(w, "warning: service %s: %s", p.Service, p.Warning)
	}
}

func (p planPrinter) print() {
	switch {
	case p.Dropped:
		cli.PrintLine(p.w, "service %s is no longer in the file: it will be drained and removed; its volumes are kept",
			p.Service)
		p.printPrunedVariables()
		return
	case p.Base == 0:
		cli.PrintLine(p.w, "service %s is new: %s", p.Service, cli.Plural(len(p.Rows), "container"))
	case p.Idle():
		p.printIdle()
		return
	default:
		cli.PrintLine(p.w, "service %s: revision %d becomes %d%s", p.Service, p.Base, p.Revision, p.effect())
	}

	p.printChanges()
	if p.UnaskedPort80 {
		p.detail("port 80", "opened on every node, although the file does not ask for it; "+
			"to keep it closed, set x-orch: {routes: []}")
	}

	p.printNotes()
	if p.ImageUnchecked {
		p.detail("warning", "the node could not check for a new image, so the service keeps the one that it has")
	}

	p.detail("warning", p.ImageWarning)
	p.printVolumes()
	p.printConsequences()
	p.detail("warning", slices.Concat(p.PlacementWarnings, p.AccessWarnings)...)

	// The table of a new service, or of one that keeps its containers, says no more than the heading.
	wantsTable := p.all && (!p.several || (p.Base != 0 && p.startsContainer()))
	if len(p.Rows) > 0 && (wantsTable || p.movesContainers()) {
		p.printContainers()
	}
}

// detail prints a line below the heading for each text that is not empty.
func (p planPrinter) detail(label string, texts ...string) {
	for _, text := range texts {
		if text != "" {
			cli.PrintLine(p.w, "  %s: %s", label, text)
		}
	}
}

// once is like detail for a note that is not repeated, unless the plan changes one of the keys that it is about.
func (p planPrinter) once(label, text string, about ...string) {
	if p.showsNote(text, about...) {
		p.detail(label, text)
	}
}

// showsNote records a note of once, and reports whether to print it.
func (p planPrinter) showsNote(text string, about ...string) bool {
	return text != "" && (p.notes.add(p.Service+": "+text) || p.Base == 0 || p.changes(about...))
}

// startsContainer reports whether the plan creates or replaces a container.
func (r Result) startsContainer() bool {
	return slices.ContainsFunc(r.Rows, func(row api.PlanRow) bool { return row.Action != "keep" })
}

// changes reports whether the plan changes one of the top-level keys.
func (p planPrinter) changes(keys ...string) bool {
	return slices.ContainsFunc(p.Changes, func(c api.Change) bool {
		top, _, _ := strings.Cut(c.Key, ".")
		return slices.Contains(keys, top)
	})
}

func (p planPrinter) printIdle() {
	state := "nothing changes"
	if p.Build != "" {
		state = "image " + p.Build + " would be built, and rolled out if it has changed"
	} else if p.ImageUnchecked {
		state = "the spec is unchanged, but the node could not check for a new image"
	}
	cli.PrintLine(p.w, "service %s: %s (revision %d)", p.Service, state, p.Base)

	if p.Stopped {
		p.detail("note", "the service is stopped; 'orchctl start "+p.Service+"' starts it")
	}

	p.printNotes()
	p.detail("warning", p.PlacementWarnings...)

	for _, v := range p.Volumes {
		volume, backup := volumeNotes(v)
		p.notes.keep(p.Service + ": " + volume)
		p.notes.keep(p.Service + ": " + backup)
	}
}

// effect says in a few words what the table of containers would.
func (p planPrinter) effect() string {
	count := map[string]int{}
	for _, r := range p.Rows {
		count[r.Action]++
	}
	switch {
	case count["renew"] > 0:
		return ", replacing " + cli.Plural(count["renew"], "container")
	case count["place"] > 0:
		return ", which runs again"
	case count["keep"] > 0:
		return ", keeping " + cli.Plural(count["keep"], "container")
	}
	return ""
}

// movesContainers reports whether a container may get another node or port.
func (p planPrinter) movesContainers() bool {
	return slices.ContainsFunc(p.Rows, func(r api.PlanRow) bool {
		elsewhere := func(v api.PlanVolume) bool { return v.Node != "" && v.Node != r.Node }
		return r.Action == "renew" && (p.changes("ports", "public_port") || slices.ContainsFunc(p.Volumes, elsewhere))
	})
}

func (p planPrinter) printChanges() {
	for _, c := range displayChanges(p.Changes) {
		if target, isFile := strings.CutPrefix(c.Key, "files."); isFile {
			p.detail(cli.DisplayName(c.Key), describeFileChange(c, target))
			continue
		}

		none := "(none)"
		if c.Key == "hosts" {
			none = "(any host)"
		}
		if c.Key == "image (built again)" && p.promotes {
			c.Key = "image (promoted)"
		}
		if c.Key == "image" && p.Digest != "" && !strings.Contains(c.To, p.Digest) {
			c.To += fmt.Sprintf(" (%.12s)", strings.TrimPrefix(p.Digest, "sha256:"))
		}
		p.detail(cli.DisplayName(c.Key), cmp.Or(c.From, none)+" -> "+cmp.Or(c.To, none))
	}

	isNew := p.Base == 0
	keepsImage := !p.changes("image", "image (moved)") // otherwise the changes above show it
	if p.Build != "" {
		p.detail("image", p.Build+" would be built and pushed")
	} else if isNew || (p.all && keepsImage) {
		p.detail("image", p.Digest)
	}
}

// printNotes prints the plan's Note. Except for its reminders, it is about this change or asks for action.
func (p planPrinter) printNotes() {
	rest := p.Note + "; "
	for _, note := range p.dataNotes {
		rest = strings.Replace(rest, note+"; ", "", 1)
	}
	for _, reminder := range p.reminders {
		rest = strings.Replace(rest, reminder+"; ", "", 1)
		p.once("note", reminder, "env", "secret_env", "shared_with")
	}
	p.detail("note", strings.TrimSuffix(rest, "; "))
}

// printConsequences prints what happens during the update, also to other services.
func (p planPrinter) printConsequences() {
	p.detail("warning", p.Memory)
	if p.Pause {
		p.detail("pause", "the old container stops first; "+
			"requests wait until the new one is healthy, up to orchd's --planned-hold")
	}
	if p.AvoidPause != "" {
		p.once("note", "to avoid the pause: "+p.AvoidPause)
	}

	if p.Stopped {
		p.detail("note", "the service is stopped; it runs this revision after 'orchctl start "+p.Service+"'")
	}

	if p.Before != nil {
		if p.Before.Note != "" {
			p.detail("note", "the before command "+p.Before.Note)
		}
		p.detail("warning", p.Before.Warning)
	}

	for _, m := range p.PortMoves {
		label, effect := "note", "it moves to another port while the service keeps serving"
		if m.Pause {
			label = "pause"
			effect = "it restarts on another port, and requests for " + m.Service + " wait until it is healthy again"
		}
		p.detail(label, fmt.Sprintf("container %s/%d has port %d; %s", m.Service, m.Number, m.Port, effect))
	}

	for _, s := range p.StaleAliases {
		p.detail("warning", fmt.Sprintf("in running containers, %s may still lead to service %s; afterwards, "+
			"run 'orchctl restart' for those that use it: %s", s.Alias, s.Previous, strings.Join(s.Services, ", ")))
	}
}

// printContainers prints the table of containers. A long reason continues in its column.
func (p planPrinter) printContainers() {
	var table strings.Builder
	columns := tabwriter.NewWriter(&table, 0, 0, 3, ' ', 0)
	fmt.Fprintln(columns, "CONTAINER\tNODE\tPORT\tACTION\t")

	reasons := []string{"REASON"}
	for _, r := range p.Rows {
		port := fmt.Sprint(r.Port)
		if r.Port == 0 {
			port = "-"
		}
		cli.Fprintf(columns, "%s/%d\t%s\t%s\t%s\t\n",
			p.Service, r.Number, cli.OrDash(r.Node), port, cli.DisplayAction(r.Action))
		reasons = append(reasons, string(cli.Sprintf("%s", r.Reason)))
	}

	columns.Flush()
	fmt.Fprintln(p.w)

	for i, cells := range strings.Split(table.String(), "\n")[:len(reasons)] {
		fmt.Fprintln(p.w, cli.Wrap(cells, reasons[i], strings.Repeat(" ", min(len(cells), cli.LineWidth/2))))
	}
}
