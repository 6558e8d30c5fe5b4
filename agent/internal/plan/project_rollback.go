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
		to, err = h.AtomicRollback()
	} else if number == 0 {
		to, err = v.DefaultRollback(project)
	}
	if err = cmp.Or(err, h.CheckDataKept(to.Number)); err != nil {
		return p, err
	}
	p, err = planServices(v, h, to, parse)
	if atomic {
		upgraded := func(s RollbackPlan) bool { return slices.Contains(p.Upgraded, s.Service) }
		p.Services = slices.DeleteFunc(p.Services, upgraded)
	}
	if change := dataChangeSince(h, to); change != "" && !v.IsPreview(project) {
		p.DataWarning = fmt.Sprintf("%s, and the data are not rolled back; %s", change, dataRemedy(v, h, to, now))
	}
	return p, err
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
	restoresNothing := next.Source == 0 // it repeats or cancels the latest rollback
	if err != nil || restoresNothing {
		running := h.Rollback.Running
		for _, sv := range v.ProjectServices(project) {
			if !h.Rollback.InProgress() && !sv.Stopped && !sv.Removing {
				running = append(running, sv.Name)
			}
		}
		return ProjectRollbackPlan{Project: project, Base: h.Latest().Number, To: number, Services: []RollbackPlan{},
			Idle: !next.InProgress(), Cancels: next.InProgress(), Running: running}, err
	}
	p, err := planServices(v, h, to, parse)
	p.Idle = false
	p.Upgraded = nil // their files are restored too
	p.Volumes = next.Pending
	p.Running = next.Running
	p.Checkpoint = DescribeCheckpoint(v, project, next.Source, now.Cluster)
	p.DataWarning = databaseAdvice(v, h, to, now)
	return p, err
}

func planServices(v *fsm.State, h fsm.ProjectHistory, to fsm.Deployment,
	parse AllowParser) (ProjectRollbackPlan, error) {
	steps, err := v.RollbackSteps(h.Project, to)
	p := ProjectRollbackPlan{Project: h.Project, Base: h.Latest().Number, To: to.Number, Outcome: to.Result(),
		Idle: steps.Idle(), Services: []RollbackPlan{}, Stop: steps.Stop, Start: steps.Start, Upgraded: steps.Upgraded}
	for _, step := range steps.Return {
		sv, _ := v.Service(step.Service)
		// It refuses some steps that only a project can take, which then lack their changes.
		service, _ := Rollback(v, sv, step.To, parse)
		service.Update = nil
		p.Services = append(p.Services, service)
	}
	return p, err
}
