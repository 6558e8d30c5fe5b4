package plan

import (
	"fmt"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// PlanBefore describes how an apply affects a service's before command.
type PlanBefore struct {
	// Runs is set if the new revision starts the command.
	Runs bool   `json:"runs"`
	Note string `json:"note,omitempty"`
	// Failed is set if the command has failed, and only a restart would run it again.
	Failed bool `json:"failed,omitempty"`
	// Warning is set if a command is running and this apply stops it or waits for it.
	Warning string `json:"warning,omitempty"`
}

// stateAfterUpdate is StateWithSpec with the revision that an apply would create.
func stateAfterUpdate(v *fsm.State, spec appspec.Spec, image fsm.Image, restart bool) *fsm.State {
	c := fsm.PutService{Spec: spec, ImageID: image.ID, Fingerprint: image.Fingerprint, Digest: image.Digest, Shadowed: true,
		DataFrom: spec.Source.DataFrom}
	if restart {
		c.Restart = "plan"
	}
	after, _ := Try(v, c)
	return after
}

func planBefore(v, after *fsm.State, spec appspec.Spec) *PlanBefore {
	old, _ := v.Service(spec.Name)
	sv, _ := after.Service(spec.Name)
	var p PlanBefore
	continues := after.TaskWanted(sv)

	isRunning := v.TaskWanted(old) || (old.Task.Phase == fsm.Running && v.AtLevel() >= fsm.TaskLevel)
	if isRunning && !continues {
		r := old.TaskRevision()
		p.Warning = fmt.Sprintf("the before command of revision %d is still running on %s; it gets its stop signal, and is killed after %s",
			r.Number, old.Task.Node, appspec.FormatDuration(time.Duration(r.Spec.Grace)))
	}

	switch {
	case len(spec.Before) == 0 && p.Warning == "":
		return nil
	case len(spec.Before) == 0:
	case continues:
		p.Note = fmt.Sprintf("is running on %s, and continues", sv.Task.Node)
	case sv.NeedsBeforeTask() && sv.Task.Build == sv.Newest().TaskID() && sv.Task.Failed():
		p.Failed, p.Note = true, "has failed and does not run again; --force runs it"
	case sv.NeedsBeforeTask() && spec.BeforeTimeout != 0:
		p.Runs, p.Note = true, fmt.Sprintf("runs first, for at most %s", appspec.FormatDuration(time.Duration(spec.BeforeTimeout)))
	case sv.NeedsBeforeTask():
		p.Runs, p.Note = true, "runs first, with no time limit"
	case v.AtLevel() < fsm.TaskLevel:
		p.Note = "does not run: until 'orchctl upgrade --finish' it runs only for new containers"
	default:
		p.Note = "does not run: neither it nor the containers change"
	}

	if volume, single := after.SingleWriter(sv.Spec); single && p.Runs && len(v.VolumeRows(volume)) > 0 {
		p.Note += fmt.Sprintf(", while the running container has volume %s too", volume)
	}

	return &p
}
