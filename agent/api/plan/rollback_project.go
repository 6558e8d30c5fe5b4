package plan

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"orch/fsm"
)

// ProjectRollbackPlan describes what the rollback of a project does.
type ProjectRollbackPlan struct {
	Project string `json:"project"`
	// Base is the latest deployment, and To the one that the project returns to.
	Base uint64 `json:"base"`
	To   uint64 `json:"to"`
	// Outcome is that of deployment To.
	Outcome fsm.Outcome `json:"outcome,omitempty"`
	// Idle is set if nothing changes. A rollback with data may then be repeating one that is unfinished.
	Idle bool `json:"idle,omitempty"`
	// Warnings say why the user may have meant something else, and so come first.
	Warnings []string `json:"warnings,omitempty"`
	// Services get a new revision, whose number is Left+1.
	Services []RollbackPlan `json:"services"`
	// Stop are the services that were added since, and Start those that an earlier rollback has stopped.
	Stop  []string `json:"stop,omitempty"`
	Start []string `json:"start,omitempty"`
	// Upgraded are the services whose new image may have upgraded their files. With --atomic, they keep it.
	Upgraded []string `json:"upgraded,omitempty"`
	// DataWarning says that a rollback leaves a migration in place, or an attached database as it is.
	DataWarning string `json:"data_warning,omitempty"`

	// Volumes get the data of Checkpoint. Running are the services that stop meanwhile.
	Checkpoint *CheckpointInfo `json:"checkpoint,omitempty"`
	Volumes    []string        `json:"volumes,omitempty"`
	Running    []string        `json:"running,omitempty"`
	// MissingVolumes keep their present data, and so do ExcludedVolumes, which have checkpoint: off.
	MissingVolumes  []string `json:"missing_volumes,omitempty"`
	ExcludedVolumes []string `json:"excluded_volumes,omitempty"`
	Databases       []string `json:"databases,omitempty"` // the attached ones, which also keep theirs
	// Absent are the services that were removed since, and Readded those that were then added again. None will run.
	Absent  []string `json:"absent,omitempty"`
	Readded []string `json:"readded,omitempty"`
	// Cancels is set if it only ends an unfinished rollback that has replaced no data.
	Cancels bool `json:"cancels,omitempty"`
}

// ProjectRollback returns what a rollback without data would do. The number 0 lets the cluster choose.
// With atomic, it undoes the latest deployment.
func ProjectRollback(v *fsm.State, project string, number uint64, atomic bool, now Now,
	parse AllowParser) (p ProjectRollbackPlan, err error) {
	if err := v.CheckNoDataRollback(project); err != nil {
		return p, err
	}

	h := v.History(project)
	to, err := h.Deployment(number)
	if atomic {
		to, err = v.AtomicTarget(project)
	} else if number == 0 {
		to, err = v.DefaultRollback(project)
	}
	if err != nil {
		return p, withAdvice(err, cmp.Or(variablesWarning(v, h), latestProtectionsAdvice(v, h)))
	}

	w := v.WayBack(project, to, now.Cluster)
	p = planServices(v, h, to, w.Steps, parse)
	if w.CodeErr != nil {
		return p, withAdvice(w.CodeErr, codeRefusalAdvice(v, h, to, w, now))
	}

	if atomic {
		upgraded := func(s RollbackPlan) bool { return slices.Contains(p.Upgraded, s.Service) }
		p.Services = slices.DeleteFunc(p.Services, upgraded)
	}
	if !atomic && !p.Idle {
		p.warn(rolledBackWarning(v, h, to, now))
	}

	p.warn(variablesWarning(v, h))
	change := cmp.Or(migrationsSince(v, h, to, now), dataChangeSince(v, h, to))
	if change != "" && !v.IsPreview(project) {
		p.DataWarning = fmt.Sprintf("%s, and the data are not rolled back; %s", change, dataRemedy(v, h, to, now))
	}

	return p, nil
}

// codeRefusalAdvice names what is left after a rollback without data was refused.
func codeRefusalAdvice(v *fsm.State, h fsm.ProjectHistory, to fsm.Deployment, w fsm.WayBack, now Now) string {
	needsData := h.CheckDataKept(to.Number) != nil || dataChangeSince(v, h, to) != ""
	if w.DataErr == nil && needsData {
		return dataRemedy(v, h, to, now)
	}
	if to.IsRemoval() {
		return ""
	}
	return fmt.Sprintf("'orchctl history -p %s' shows the way back to each deployment, for --to", h.Project)
}

// DataRollback returns what a rollback with data would do.
func DataRollback(v *fsm.State, project string, number uint64, volumes []string, now Now,
	parse AllowParser) (ProjectRollbackPlan, error) {
	h := v.History(project)
	next, err := v.NextDataRollback(project, number, volumes)
	to, _ := h.Deployment(number)
	if errors.Is(err, fsm.ErrVolumeConflict) {
		err = withDatabaseAdvice(err, v, h, to, now)
	}
	if err != nil {
		err = withAdvice(err, readingAdvice(v, h, number, now))
	}

	restoresNothing := next.Source == 0 // it repeats or cancels the latest rollback
	if err != nil || restoresNothing {
		running := h.Rollback.Running
		for _, sv := range v.ProjectServices(project) {
			if !h.Rollback.InProgress() && !sv.Stopped && !sv.Removing {
				running = append(running, sv.Name)
			}
		}

		p := ProjectRollbackPlan{Project: project, Base: h.Latest().Number, To: number, Services: []RollbackPlan{},
			Idle: !next.InProgress(), Cancels: next.InProgress(), Running: running}
		if repeated := h.Latest(); repeated.To == number {
			p.nameGaps(v, to, repeated.Volumes, now)
		}

		return p, err
	}

	steps, err := v.DataRollbackSteps(project, to)
	p := planServices(v, h, to, steps, parse)
	p.warn(variablesWarning(v, h))
	p.nameGaps(v, to, next.Pending, now)
	p.warn(removedServicesWarning(slices.Concat(p.Absent, p.Readded)))
	p.Warnings = append(p.Warnings, deadNodeWarnings(v, to, next.Running)...)
	if to.ImageBeforeCheckpoint {
		p.warn(fmt.Sprintf("%s, which may have migrated the data, so they may not fit the code of deployment %d",
			lateCheckpoint, to.Number))
	}

	p.Idle = false
	p.Upgraded = nil // their files are restored too
	p.Volumes = next.Pending
	p.Running = next.Running
	p.Checkpoint = DescribeCheckpoint(v, project, next.Source, now.Cluster)
	p.DataWarning = databaseAdvice(v, h, to, now)
	return p, err
}

// nameGaps adds what a rollback of these volumes does not bring back.
func (p *ProjectRollbackPlan) nameGaps(v *fsm.State, to fsm.Deployment, volumes []string, now Now) {
	w := v.WayBack(p.Project, to, now.Cluster)
	p.Absent, p.Readded = w.Absent, w.Readded
	coverage := v.CoverageOf(p.Project, to, volumes)
	p.MissingVolumes, p.ExcludedVolumes = coverage.Missing, coverage.Excluded
	p.Databases = coverage.Databases
}

func planServices(v *fsm.State, h fsm.ProjectHistory, to fsm.Deployment, steps fsm.RollbackSteps,
	parse AllowParser) ProjectRollbackPlan {
	p := ProjectRollbackPlan{Project: h.Project, Base: h.Latest().Number, To: to.Number, Outcome: to.Result(),
		Idle: steps.Idle(), Services: []RollbackPlan{}, Stop: steps.Stop, Start: steps.Start, Upgraded: steps.Upgraded}
	for _, step := range steps.Return {
		sv, _ := v.Service(step.Service)
		// It refuses some steps that only a project can take, which then lack their changes.
		service, _ := planRollback(v, sv, step.To, parse)
		service.Update = nil
		p.Services = append(p.Services, service)
	}
	p.Warnings = unchangedProtectionsWarnings(v, to, steps.Return)
	return p
}
