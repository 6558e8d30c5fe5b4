package apply

import (
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// addNotes adds to the plans what follows from the file rather than from the cluster.
func addNotes(plans []Result, specs []appspec.Spec, file specFile, unbuilt imageBuilds) {
	describeBuilds(plans, specs, unbuilt, file.builds)
	for i, spec := range specs {
		for _, note := range plans[i].CodedNotes {
			if note.Code == "env-set" || note.Code == "shared-with" {
				plans[i].reminders = append(plans[i].reminders, note.Message)
			}
			if note.Code == "image-volume" {
				plans[i].dataNotes = append(plans[i].dataNotes, note.Message)
			}
		}

		plans[i].addLostWrites(file, spec)
		plans[i].CodedNotes = nil // they would lack what is added to Note
		plans[i].UnaskedPort80 = file.unaskedPort80 != "" && servesPort80(spec)
		if len(spec.Volumes) > 0 && compose.IsStatefulImage(spec.Image) { // a second container would damage its data
			plans[i].AvoidPause = ""
		}
		if p := &plans[i].Plan; p.Base == 0 && !spec.RunOnce && compose.IsStatefulImage(spec.Image) { // a new database
			noteUnreadDatabaseImage(&plans[i], spec)
			noteStopFirst(p, spec)
		}
	}
}

// describeBuilds adds to the plans that were computed before the builds what they cannot know.
func describeBuilds(plans []Result, specs []appspec.Spec, chosen imageBuilds, all []compose.Build) {
	for i, spec := range specs {
		p := &plans[i]
		if chosen.makes(spec.Image) {
			p.Build, p.Missing = spec.Image, false
			p.SetNotes(slices.DeleteFunc(p.CodedNotes, func(n fsm.CodedNote) bool { // the build ends these
				return n.Code == fsm.CauseImageMissing || n.Code == fsm.CauseImageKept
			}))
			continue
		}
		if j := slices.IndexFunc(all, func(b compose.Build) bool { return buildMakes(b, spec.Image) }); j >= 0 && p.Missing && all[j].NoSource != "" {
			p.Note += "; it cannot be built, because " + all[j].NoSource
		}
	}
}

// noteUnreadDatabaseImage warns of a new database without a volume. Its VOLUME would have been
// reported or kept if the image could be read.
func noteUnreadDatabaseImage(p *Result, spec appspec.Spec) {
	holdsData := func(target string) bool {
		return !strings.Contains(target, "initdb") && !strings.HasPrefix(target, "/etc/")
	}
	if p.ImageVolumes != nil || slices.ContainsFunc(spec.Tmpfs, holdsData) ||
		slices.ContainsFunc(spec.Volumes, func(v appspec.Volume) bool { return holdsData(v.Target) }) ||
		slices.ContainsFunc(spec.Mounts, func(m appspec.Mount) bool { return holdsData(m.Target) }) {
		return
	}

	note := fmt.Sprintf("the service has no volume, and %s could not be read to find its VOLUME, "+
		"so its data is lost when it moves to another node: "+
		"to keep it, mount a named volume at its data directory", spec.Image)
	p.Note = strings.TrimSuffix(note+"; "+p.Note, "; ")
	p.dataNotes = append(p.dataNotes, note)
}

// noteStopFirst says that a new service is replaced stop-first, which its image may imply. The plan of an
// update shows that for each container.
func noteStopFirst(p *api.Plan, spec appspec.Spec) {
	if !spec.Source.Compose || spec.Rollout.Order != appspec.StopFirst {
		return
	}
	note := "replaced stop-first, with a short pause, so that two containers never run together"
	if len(spec.Volumes) == 0 { // a volume usually requires that order anyway
		note += " (to undo that, set x-orch: {rollout: {order: start-first}})"
	}
	p.Note = strings.TrimSuffix(note+"; "+p.Note, "; ")
}

// warnOfUnlistedHosts warns if the project's scoped users could not apply the same file. An empty list
// usually means that there are none, and 'orchctl grant' warns when one is added.
func (a *applier) warnOfUnlistedHosts(specs []appspec.Spec) {
	for _, p := range a.projects.list {
		var hosts []string
		for _, spec := range specs {
			if spec.Project == p.Name {
				hosts = append(hosts, spec.Hosts...)
			}
		}
		if command := p.AllowHostsCommand(p.Name, hosts); command != "" && len(p.Hosts) > 0 && p.Isolated && p.PreviewOf == "" {
			cli.PrintLine(a.Stderr, "warning: scoped users of project %s cannot apply this file until you allow its hosts:",
				p.Name)
			fmt.Fprintln(a.Stderr, "   ", command) // it is copied, so it stays whole
		}
	}
}
