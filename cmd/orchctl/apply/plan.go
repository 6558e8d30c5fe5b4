package apply

import (
	"errors"
	"fmt"
	"slices"

	"orch/agent/api"
	"orch/cmd/orchctl/apply/takeover"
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
	// UnaskedPort80 is set for a new service that gets port 80 although its file does not ask for it.
	UnaskedPort80 bool `json:"unasked_port_80,omitempty"`
	// NotInFile has, in the first plan, the project's services that are not in the file and not pruned.
	NotInFile []string `json:"not_in_file,omitempty"`
	// OtherWriters warns of each service outside the file whose volume this one begins to write to.
	OtherWriters []string `json:"other_writers,omitempty"`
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

	imports, err := a.checkData(file, specs, plans)
	return plans, imports, err
}

func (a *applier) planSpecs(specs []appspec.Spec) ([]Result, error) {
	plans := make([]Result, len(specs))
	for i, s := range specs {
		p, err := a.planInFile(specs, i)
		if errors.Is(err, fsm.ErrRouteTaken) && len(specs) > 1 {
			err = fmt.Errorf("%w; if another service in this file gives it up, apply that service on its own first", err)
		}
		if errors.Is(err, fsm.ErrRouteTaken) && a.prune {
			err = fmt.Errorf("%w; if you have renamed that service, first copy its variables with "+
				"'orchctl env cp OLD %s', and remove it with 'orchctl service rm OLD'", err, s.NameInFile())
		}
		if err != nil {
			return nil, fmt.Errorf("service %s: %w", s.Name, err)
		}
		plans[i].Plan, plans[i].plannedImage = p.Plan, p.PlannedImage
	}

	involvesSeveralServices := len(specs) > 1 || (len(specs) == 1 && len(specs[0].DependsOn) > 0)
	if involvesSeveralServices {
		ctx, cancel := a.requestContext()
		defer cancel()
		return plans, a.client.CheckTogether(ctx, specs)
	}

	return plans, nil
}

// planInFile plans the i-th service of a file. It may take port 80 from an earlier one that gives
// it up. Each plan has its own timeout, because a node may wait for its engine in each.
func (a *applier) planInFile(specs []appspec.Spec, i int) (api.PlanWithImage, error) {
	ctx, cancel := a.requestContext()
	defer cancel()
	o := a.options(specs, i)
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

	losses, err := a.client.BackupLosses(ctx, specs, removed)
	plans[first].BackupLosses = losses
	return err
}

func allIdle(plans []Result) bool {
	return !slices.ContainsFunc(plans, func(p Result) bool { return !p.Idle() || p.StartPending })
}
