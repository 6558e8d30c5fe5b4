package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

// planTable prints the plan of one service. With brief, the containers of a new service are only
// counted, because the table would say the same for each.
func planTable(w io.Writer, result applyResult, brief bool) {
	p := result.Plan
	switch {
	case p.Base == 0 && brief:
		fmt.Fprintf(w, "service %s is new: %s\n", p.Service, cli.Plural(len(p.Rows), "container"))
	case p.Base == 0:
		fmt.Fprintf(w, "service %s is new\n", p.Service)
	case p.Idle():
		if result.Build != "" {
			fmt.Fprintf(w, "service %s: image %s would be built, and rolled out if it has changed (revision %d)\n", p.Service, result.Build, p.Base)
		} else if p.ImageUnchecked {
			fmt.Fprintf(w, "service %s: the spec is unchanged, but the node could not check for a new image (revision %d)\n", p.Service, p.Base)
		} else {
			fmt.Fprintf(w, "service %s: nothing changes (revision %d)\n", p.Service, p.Base)
		}
		if p.Stopped {
			fmt.Fprintf(w, "  note: the service is stopped; 'orchctl start %s' starts it\n", p.Service)
		}
		if p.Note != "" {
			fmt.Fprintf(w, "  note: %s\n", p.Note)
		}
		for _, warning := range p.PlacementWarnings {
			fmt.Fprintf(w, "  warning: %s\n", warning)
		}
		for _, v := range p.Volumes {
			if v.Warning {
				fmt.Fprintf(w, "  warning: volume %s: %s\n", v.Name, v.Note)
			}
		}
		return
	default:
		fmt.Fprintf(w, "service %s: revision %d becomes %d\n", p.Service, p.Base, p.Revision)
	}
	for _, c := range splitVolumeChanges(p.Changes) {
		none := "(none)"
		if c.Key == "hosts" {
			none = "(any host)"
		}
		fmt.Fprintf(w, "  %s:\t%s\t->\t%s\n", cli.DisplayName(c.Key), cmp.Or(c.From, none), cmp.Or(c.To, none))
	}
	if result.Build != "" {
		fmt.Fprintf(w, "  image:\t%s would be built and pushed\n", result.Build)
	}
	if result.UnaskedPort80 {
		fmt.Fprintln(w, "  port 80:\topened on every node, although the file does not ask for it; to keep it closed, set x-orch: {routes: []}")
	}
	if p.Digest != "" {
		fmt.Fprintf(w, "  image:\t%s\n", p.Digest)
	}
	if p.Note != "" {
		fmt.Fprintf(w, "  note:\t%s\n", p.Note)
	}
	if p.ImageUnchecked {
		fmt.Fprintf(w, "  warning:\tthe node could not check for a new image, so the service keeps the one that it has\n")
	}
	printVolumePlan(w, p)
	printBeforePlan(w, p.Before)
	printEffectsOnOthers(w, p)
	for _, warning := range slices.Concat(p.PlacementWarnings, p.AccessWarnings) {
		fmt.Fprintf(w, "  warning:\t%s\n", warning)
	}
	if p.Base == 0 && brief {
		return
	}
	fmt.Fprintln(w) // the blank line ends the column layout of the changes
	fmt.Fprintln(w, "CONTAINER\tNODE\tPORT\tACTION\tREASON")
	for _, r := range p.Rows {
		node, port := r.Node, fmt.Sprint(r.Port)
		if node == "" {
			node = "-"
		}
		if r.Port == 0 {
			port = "-"
		}
		fmt.Fprintf(w, "%s/%d\t%s\t%s\t%s\t%s\n", p.Service, r.Number, node, port, cli.DisplayAction(r.Action), r.Reason)
	}
}

// splitVolumeChanges replaces the change of the whole list of volumes with one for each key, such as
// volumes.data.backup.keep, if the list still has the same volumes.
func splitVolumeChanges(changes []api.Change) []api.Change {
	at := slices.IndexFunc(changes, func(c api.Change) bool { return c.Key == "volumes" })
	var from, to []fsm.Volume
	if at < 0 || json.Unmarshal([]byte(changes[at].From), &from) != nil || json.Unmarshal([]byte(changes[at].To), &to) != nil ||
		!slices.EqualFunc(from, to, func(a, b fsm.Volume) bool { return a.Name == b.Name }) {
		return changes
	}
	var split []api.Change
	for i := range from {
		before, after := volumeKeys(from[i]), volumeKeys(to[i])
		all := maps.Clone(before)
		maps.Copy(all, after)
		for _, key := range slices.Sorted(maps.Keys(all)) {
			if before[key] != after[key] {
				split = append(split, api.Change{Key: "volumes." + from[i].Name + "." + key, From: before[key], To: after[key]})
			}
		}
	}
	return slices.Concat(changes[:at], split, changes[at+1:])
}

// volumeKeys maps the keys of a volume, such as backup.keep, to their values.
func volumeKeys(v fsm.Volume) map[string]string {
	keys := map[string]string{}
	add := func(prefix string, object any) {
		var values map[string]any
		text, _ := json.Marshal(object) // it was read from JSON
		_ = json.Unmarshal(text, &values)
		for key, value := range values {
			keys[prefix+key] = fmt.Sprint(value)
		}
	}
	if add("", v); v.Backup != nil {
		keys["backup"] = "on"
		add("backup.", v.Backup)
	}
	return keys
}
