package apply

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/apply/takeover"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Result is a plan and whether it was applied.
type Result struct {
	api.Plan
	Applied bool `json:"applied"`
	// Dropped is set for a service that --prune deletes because it is no longer in the file.
	Dropped bool `json:"dropped,omitempty"`
	// Variables are those of a service that is dropped.
	Variables *PrunedVariables `json:"variables,omitempty"`
	// Build is the image that a dry run would build and push. The plan does not know whether that
	// changes the image.
	Build string `json:"build,omitempty"`
	// After are the migrations that the update waits for.
	After []fsm.Migration `json:"after,omitempty"`
	// NotInFile has, in the first plan, the project's services that are not in the file and not pruned.
	NotInFile []string `json:"not_in_file,omitempty"`
	// OtherWriters warns of each service outside the file whose volume this one begins to write to.
	OtherWriters []string `json:"other_writers,omitempty"`
	// CutCalls are the recent calls from or to the service that the file forbids.
	CutCalls []api.Call `json:"cut_calls,omitempty"`
	// Rehearsal is set, in the first plan, if the deployment was rehearsed.
	Rehearsal *rehearsalResult `json:"rehearsal,omitempty"`
	// TakeOver is set, in the first plan, by --take-over.
	TakeOver *takeover.Plan `json:"take_over,omitempty"`

	nameInFile     string   // of a service that is dropped
	plannedImage   string   // see api.PlanWithImage
	reminders      []string // the parts of Note that are printed once
	dataNotes      []string // the parts of Note that end the plan
	mayBeApplied   bool     // its request has failed with an unknown outcome
	createdStopped bool     // the service is, or may be, waiting for startLateServices
	lostWrites     []compose.LostWrite
}

// shouldRun reports whether the service is meant to have containers after the apply.
func (r Result) shouldRun() bool { return !r.Dropped && !r.Stopped }

// plan completes the draft with what only the client knows, and with the deletions of --prune. It also
// returns the local directories to import.
func (a *applier) plan(file specFile, specs []appspec.Spec, volumes imageVolumes, draft draftPlans) ([]Result, []compose.LocalDirectory, error) {
	plans, err := a.addImageVolumes(volumes, file, specs, draft.plans)
	if err == nil {
		err = a.checkSharedUses(specs, plans)
	}
	if err == nil && !a.dry && a.noBuild {
		err = checkUnbuiltImages(plans, specs, file.builds)
	}
	if err != nil {
		return nil, nil, err
	}

	addNotes(plans, specs, file, draft.unbuilt)
	a.addOutsideServices(file, specs, plans)
	a.warnOfSkippedMigrations(file, specs, plans)
	if a.projects.level >= fsm.SafeDefaultsLevel {
		addMigrations(plans, specs, file.builds)
	}

	if a.prune {
		deletions, err := a.planDeletions(specs, file.skipped)
		if err == nil {
			err = a.addPrunedVariables(specs, plans, deletions)
		}
		if err != nil {
			return nil, nil, err
		}
		plans = append(plans, deletions...)
	}

	if !a.showsAll() && allIdle(plans) {
		a.printReport(warningsOnly)
	} else {
		a.printReport(withNotes)
	}

	if err := a.planBackupsTogether(specs, plans); err != nil {
		return nil, nil, err
	}

	if err := a.planCutCalls(specs, plans); err != nil {
		return nil, nil, err
	}

	imports, err := a.checkData(file, specs, plans)
	return plans, imports, err
}

func (a *applier) planSpecs(specs []appspec.Spec) ([]Result, error) {
	a.lookups.Round++
	plans := make([]Result, len(specs))
	err := requestEach(a.client, len(specs), func(i int) error {
		s := specs[i]
		p, err := a.planInFile(specs, i)
		if errors.Is(err, fsm.ErrRouteTaken) && len(specs) > 1 {
			err = fmt.Errorf("%w; if another service in this file gives it up, apply that service on its own first", err)
		}
		if errors.Is(err, fsm.ErrRouteTaken) && a.prune {
			err = fmt.Errorf("%w; if you have renamed that service, first copy its variables with "+
				"'orchctl env cp OLD %s', and remove it with 'orchctl service rm OLD'", err, s.NameInFile())
		}
		if err != nil {
			return fmt.Errorf("service %s: %w", s.Name, err)
		}

		plans[i].Plan, plans[i].plannedImage = p.Plan, p.PlannedImage
		return nil
	})
	if err != nil {
		return nil, err
	}

	checked := specsToCheck(specs, plans)
	involvesSeveralServices := len(checked) > 1 || (len(checked) == 1 && len(checked[0].DependsOn) > 0)
	if involvesSeveralServices {
		ctx, cancel := a.requestContext()
		defer cancel()
		return plans, a.client.CheckTogether(ctx, checked)
	}

	return plans, nil
}

// specsToCheck returns the specs that have to be tried together. An unchanged one conflicts with nothing, but may wait
// for a service that is gone, or that no longer completes.
func specsToCheck(specs []appspec.Spec, plans []Result) (checked []appspec.Spec) {
	inFile := map[string]bool{}
	for i := range specs {
		inFile[specs[i].Name] = true
	}

	for i, spec := range specs {
		mayWaitInVain := false
		for name := range spec.DependsOn {
			condition, _ := spec.DependencyOn(name)
			mayWaitInVain = mayWaitInVain || !inFile[name] || condition == appspec.ConditionCompleted
		}
		if !plans[i].Idle() || mayWaitInVain {
			checked = append(checked, spec)
		}
	}
	return checked
}

// planInFile plans the i-th service of a file. It may take port 80 from an earlier one that gives
// it up. Each plan has its own timeout, because a node may wait for its engine in each.
func (a *applier) planInFile(specs []appspec.Spec, i int) (api.PlanWithImage, error) {
	ctx, cancel := a.requestContext()
	defer cancel()
	o := a.options(specs, i)
	o.Lookups = a.lookups
	p, err := a.client.PlanWithImage(ctx, specs[i], o)
	if errors.Is(err, fsm.ErrRouteTaken) && i > 0 && servesPort80(specs[i]) && a.client.CheckTogether(ctx, specs) == nil {
		o.RoutesFreed = true
		return a.client.PlanWithImage(ctx, specs[i], o)
	}
	return p, err
}

// servesPort80 reports whether a spec has every host and path of the nodes' HTTP proxy.
func servesPort80(s appspec.Spec) bool {
	return s.Public() && len(s.Hosts) == 0 && slices.Contains(s.Routes, "/")
}

// checkUnbuiltImages returns an error for an image that only a build could provide, and that the
// cluster does not have.
func checkUnbuiltImages(plans []Result, specs []appspec.Spec, all []compose.Build) (err error) {
	for _, b := range all {
		if i := slices.IndexFunc(specs, func(s appspec.Spec) bool { return buildMakes(b, s.Image) }); i >= 0 && !b.Optional && plans[i].Missing {
			err = errors.Join(err, fmt.Errorf("%s: the cluster does not have image %s: apply without --no-build, or run 'orchctl push %s'",
				b.At, specs[i].Image, fsm.CommandArgument(specs[i].Image, "IMAGE")))
		}
	}
	return err
}

// planBackupsTogether replaces what each plan says about lost backups with the effect of all plans,
// because one service can take over or end the backup of a volume that it shares with another.
func (a *applier) planBackupsTogether(specs []appspec.Spec, plans []Result) error {
	first := slices.IndexFunc(plans, func(p Result) bool { return !p.Idle() })
	if len(plans) < 2 || first < 0 {
		return nil
	}

	var removed []string
	for i, p := range plans {
		plans[i].BackupLosses = nil
		if p.Dropped {
			removed = append(removed, p.Service)
		}

		for j, v := range p.Volumes {
			declares := func(s appspec.Spec) bool { x, _ := s.Volume(v.Name); return x.Backup != nil }
			if !declares(specs[i]) && slices.ContainsFunc(specs, declares) {
				p.Volumes[j].Backup = ""
			}
		}
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	losses, err := a.client.BackupLosses(ctx, specsToCheck(specs, plans), removed)
	plans[first].BackupLosses = losses
	return err
}

func allIdle(plans []Result) bool {
	return !slices.ContainsFunc(plans, func(p Result) bool { return !p.Idle() || p.StartPending })
}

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
		plans[i].CodedNotes = nil                                         // they would lack what is added to Note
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
				hosts = append(hosts, spec.AllHosts()...)
			}
		}
		if command := p.AllowHostsCommand(p.Name, hosts); command != "" && len(p.Hosts) > 0 && p.Isolated && p.PreviewOf == "" {
			cli.PrintLine(a.Stderr, "warning: scoped users of project %s cannot apply this file until you allow its hosts:",
				p.Name)
			fmt.Fprintln(a.Stderr, "   ", command) // it is copied, so it stays whole
		}
	}
}
