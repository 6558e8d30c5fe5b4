package apply

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm/appspec"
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
	p.detail("order", p.describeOrder())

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
		p.detail("pause", "the old container stops first; requests wait until the new one is healthy, up to orchd's "+
			"--planned-hold, but other containers' TCP connections only until it listens")
	}
	if p.AvoidPause != "" {
		p.once("note", "to avoid the pause: "+p.AvoidPause)
	}

	if p.Stopped {
		p.detail("note", "the service is stopped; it runs this revision after 'orchctl start "+p.Service+"'")
	}

	p.detail("order", p.describeOrder())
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

// displayChanges returns the changes in the terms of a file. What the cluster adds to a spec follows
// from the other changes, so it is shown only if there are none.
func displayChanges(changes []api.Change) []api.Change {
	var shown, internal []api.Change
	for _, c := range splitVolumeChanges(changes) {
		top, name, _ := strings.Cut(c.Key, ".")
		other := map[string]string{"env": "secret_env.", "secret_env": "env."}[top]
		moves := other != "" && slices.ContainsFunc(changes, func(x api.Change) bool {
			movesThere := c.To == "" && x.From == ""
			movesHere := c.From == "" && x.To == ""
			return x.Key == other+name && (movesThere || movesHere)
		})

		switch {
		case top == "separated":
			kind, name, _ := strings.Cut(name, ".")
			c.Key = fmt.Sprintf("name of %s %s in the cluster", strings.TrimSuffix(kind, "s"), name)
			internal = append(internal, c)
			continue
		case top == "defaults_level":
			internal = append(internal, api.Change{Key: "defaults", From: "(as before)", To: "(another release's)"})
			continue
		case top == "env_set":
			c.Key = "variable " + name + " (set by command)"
		case moves && c.To == "":
			continue
		case moves && top == "env":
			c.From, c.To = "(secret value)", "(plain value)"
		case moves:
			c.From, c.To = "(plain value)", "(secret value)"
		}

		if from, to := displayValue(c.Key, c.From), displayValue(c.Key, c.To); from != to {
			c.From, c.To = from, to
		}

		shown = append(shown, c)
	}

	if len(shown) == 0 {
		return internal
	}

	return shown
}

// describeFileChange says what happens to the copy of a file or directory, whose content a plan never shows.
func describeFileChange(c api.Change, target string) string {
	switch {
	case c.From == "":
		return "containers get a copy at " + target
	case c.To == "":
		return "the copy at " + target + " is removed"
	}
	return "the copy at " + target + " has new content or permissions"
}

// displayValue writes a JSON list as words, and an object in it as docker's --mount does.
func displayValue(key, value string) string {
	var list []any
	if !strings.HasPrefix(value, "[") || json.Unmarshal([]byte(value), &list) != nil {
		return cli.DisplayValue(value)
	}

	words, separator := make([]string, len(list)), ", "
	commands := []string{"command", "entrypoint", "task_entrypoint", "before", "dump", "verify"}
	if slices.Contains(commands, key[strings.LastIndex(key, ".")+1:]) {
		separator = " "
	}

	for i, item := range list {
		words[i] = fmt.Sprint(item)
		if object, ok := item.(map[string]any); ok {
			var pairs []string
			for _, name := range slices.Sorted(maps.Keys(object)) {
				pairs = append(pairs, fmt.Sprintf("%s=%v", name, object[name]))
			}
			words[i] = strings.Join(pairs, " ")
		} else if words[i] == "" || strings.ContainsAny(words[i], " \t\n\"") {
			words[i] = strconv.Quote(words[i])
		}
	}

	return cmp.Or(strings.Join(words, separator), "(empty)")
}

// splitVolumeChanges replaces the change of the whole list of volumes with one for each volume that is
// added or removed, and one for each key of the others, such as volumes.data.backup.keep.
func splitVolumeChanges(changes []api.Change) []api.Change {
	at := slices.IndexFunc(changes, func(c api.Change) bool { return c.Key == "volumes" })
	var from, to appspec.Spec
	if at < 0 || json.Unmarshal([]byte(cmp.Or(changes[at].From, "[]")), &from.Volumes) != nil ||
		json.Unmarshal([]byte(cmp.Or(changes[at].To, "[]")), &to.Volumes) != nil {
		return changes
	}

	before, after := volumeKeys(from, to), volumeKeys(to, from)
	all := maps.Clone(before)
	maps.Copy(all, after)

	var split []api.Change
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if before[key] != after[key] {
			split = append(split, api.Change{Key: key, From: before[key], To: after[key]})
		}
	}
	if len(split) == 0 {
		split = []api.Change{{Key: "volumes", From: "(old order)", To: "(new order)"}}
	}

	return slices.Concat(changes[:at], split, changes[at+1:])
}

// volumeKeys maps the keys of a spec's volumes to their values. A volume that other lacks has only its path.
func volumeKeys(spec, other appspec.Spec) map[string]string {
	keys := map[string]string{}
	add := func(prefix string, object any) {
		var values map[string]json.RawMessage
		text, _ := json.Marshal(object) // it was read from JSON
		_ = json.Unmarshal(text, &values)
		for key, value := range values {
			keys[prefix+key] = strings.Trim(string(value), `"`)
		}
	}

	for _, v := range spec.Volumes {
		key := "volumes." + v.Name
		if _, inBoth := other.Volume(v.Name); !inBoth {
			keys[key] = v.Target
			continue
		}

		add(key+".", v)
		if v.Backup != nil {
			keys[key+".backup"] = "on"
			add(key+".backup.", v.Backup)
		}
	}

	return keys
}

// sharedVolumeLines keeps the plans of a file from repeating what they say about volumes.
type sharedVolumeLines struct {
	printed []string
	// backups has the names of volumes, by the description of their backup.
	backups map[string][]string
}

func (p planPrinter) printVolumes() {
	for _, v := range p.Volumes {
		volume, backup := volumeNotes(v)
		if !v.Warning && p.showsNote(volume, "volumes") { // dataRisks has the warning
			p.printVolume(volume)
		}

		if p.shared == nil {
			p.once("backup", backup, "volumes")
		} else if p.showsNote(backup, "volumes") {
			p.shared.backups[v.Backup] = append(p.shared.backups[v.Backup], v.Name)
		}
	}
}

func (p planPrinter) printVolume(line string) {
	if p.shared != nil {
		if p.onlyChangesBackups() || slices.Contains(p.shared.printed, line) {
			return
		}
		p.shared.printed = append(p.shared.printed, line)
	}

	p.detail("volume", line)
}

func (p planPrinter) onlyChangesBackups() bool {
	return !p.startsContainer() && !slices.ContainsFunc(displayChanges(p.Changes), func(c api.Change) bool {
		keys := strings.Split(c.Key, ".")
		return len(keys) < 3 || keys[0] != "volumes" || keys[2] != "backup"
	})
}

// printBackups prints one line for the volumes that are backed up in the same way.
func (s *sharedVolumeLines) printBackups(w io.Writer) {
	for _, text := range slices.Sorted(maps.Keys(s.backups)) {
		volumes := slices.Compact(slices.Sorted(slices.Values(s.backups[text])))
		cli.PrintLine(w, "backup: %s: %s", strings.Join(volumes, ", "), text)
	}
}

func volumeNotes(v api.PlanVolume) (volume, backup string) {
	volume = v.Name + " at " + v.Target
	if v.Scope != "" {
		volume += ", scope " + v.Scope
	}
	if v.Backup != "" {
		backup = v.Name + ": " + v.Backup
	}
	return volume + ": " + v.Note, backup
}
