package fsm

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// maxSaveTime limits the copies for the checkpoint of the present, during which the project is down.
const maxSaveTime = 30 * time.Minute

// BeginDataRollback begins to return a project to the code of deployment To, and to the data of the first
// checkpoint after it; see NextDataRollback. Base is the latest deployment.
type BeginDataRollback struct {
	Project string   `json:"project" level:"19"`
	To      uint64   `json:"to"`
	Base    uint64   `json:"base"`
	Volumes []string `json:"volumes,omitempty"` // empty means all
	By      string   `json:"by,omitempty"`
	Why     string   `json:"why,omitempty"`
}

// AdvanceDataRollback ends the phase of a rollback with data that began at Index. With a Failure, the
// rollback is given up, and the services start again as they were.
type AdvanceDataRollback struct {
	Project string `json:"project" level:"19"`
	Index   uint64 `json:"index"`
	Failure string `json:"failure,omitempty"`
}

// Kind implements Command.
func (BeginDataRollback) Kind() Kind   { return KindBeginDataRollback }
func (AdvanceDataRollback) Kind() Kind { return KindAdvanceDataRollback }

func (c BeginDataRollback) author() string { return c.By }

func (c BeginDataRollback) apply(d *draft) (any, error) {
	next, err := d.NextDataRollback(c.Project, c.To, c.Volumes)
	if err != nil {
		return nil, err
	}
	if !next.InProgress() {
		return nil, nil // it is a repeat, or the undo of an aborted rollback
	}

	h := d.History(c.Project)
	if err := h.checkLatest(c.Base); err != nil {
		return nil, err
	}

	if next.Phase == RollbackStarting {
		d.giveUpDataRollback(c.Project, "it was canceled")
		return nil, nil
	}
	if d.CheckpointStatus(h, next.Source, d.Stamp) != CheckpointStored {
		return nil, fmt.Errorf("%w: checkpoint %s is not in the repository yet", ErrStale, CheckpointName(next.Source))
	}

	undo := h.Current().Number
	if next.Phase == RollbackRestoring {
		undo = h.Latest().To // the latest deployment is only half of a restore
		d.abortRollbackRestores(h, "the rollback was undone")
		d.editLatest(c.Project).markReversed()
	} else {
		d.prepareUndo(h)
	}

	deployment := d.beginDeployment(c.Project, DeploymentRequest{Command: CommandRollback, Why: c.Why}, c.To)
	deployment.markRunning(next.Pending, undo)
	d.editHistory(c.Project).Rollback = next
	d.setRollbackPhase(c.Project, next.Phase)
	d.appendEvent(Event{Kind: "data-rollback-started", Project: c.Project, Reason: fmt.Sprintf(
		"project %s returns to deployment %d and checkpoint %s", c.Project, c.To, CheckpointName(next.Source))})
	return nil, nil
}

// prepareUndo makes the current deployment one that a rollback can return to, even if a user has removed some of
// its services.
func (d *draft) prepareUndo(h ProjectHistory) {
	last := d.editDeployment(h.Project, h.Current().Number)
	if h.Rollback.InProgress() {
		last.markFinished()
	} else if last.Result() == Failed {
		last.Outcome = Failed // it stays so without the services that are left out below
	}
	last.Services = filter(last.Services, func(s DeployedService) bool { return d.hasService(h.Project, s.Name) })
}

func (d *draft) setRollbackPhase(project string, phase RollbackPhase) {
	r := &d.editHistory(project).Rollback
	r.Phase = phase
	r.Since = d.Stamp
	r.Index = d.index
}

// mayGiveUpRollback reports whether a rollback with data can end before it has restored its volumes. Once it has
// replaced one, it keeps trying for as long as it can.
func (s *State) mayGiveUpRollback(h ProjectHistory) bool {
	if h.Rollback.Phase == RollbackStarting {
		return false
	}
	return !h.Rollback.Replaced || s.RollbackSourceLost(h)
}

// isDue reports whether the command still applies to the project's rollback.
func (c AdvanceDataRollback) isDue(s *State, h ProjectHistory) bool {
	if !h.Rollback.InProgress() || h.Rollback.Index != c.Index {
		return false
	}
	if c.Failure != "" {
		return s.mayGiveUpRollback(h)
	}
	return s.RollbackPhaseDone(h)
}

func (c AdvanceDataRollback) apply(d *draft) (any, error) {
	h := d.History(c.Project)
	if !c.isDue(&d.State, h) {
		return nil, fmt.Errorf("%w: the rollback of project %s", ErrStale, c.Project)
	}
	if c.Failure != "" {
		d.giveUpDataRollback(c.Project, c.Failure)
		return nil, nil
	}

	switch h.Rollback.Phase {
	case RollbackStopping:
		d.beginSaving(h)
	case RollbackSaving:
		d.beginRestoring(h)
	case RollbackRestoring:
		d.returnToRestoredData(h)
		d.setRollbackPhase(c.Project, RollbackStarting)
	default:
		d.endDataRollback(c.Project)
	}

	return nil, nil
}

// beginSaving begins the checkpoint of the present data, or gives the rollback up if there can be none.
func (d *draft) beginSaving(h ProjectHistory) {
	if err := d.checkCheckpoint(h.Project, h.Rollback.Pending, h.Rollback.Pending); err != nil {
		d.giveUpDataRollback(h.Project, err.Error())
		return
	}
	d.beginCheckpoint(h.Project, Checkpoint{BeforeRestore: true}, h.Rollback.Pending, maxSaveTime)
	d.setRollbackPhase(h.Project, RollbackSaving)
}

// beginRestoring gives the checkpoint of the present data to the deployments before the rollback, for its undo.
func (d *draft) beginRestoring(h ProjectHistory) {
	saved := h.Rollback.Index // the command that began the phase also began the checkpoint
	d.editLatest(h.Project).Request.Checkpoint = saved
	d.editDeployment(h.Project, h.Latest().Undo).markCheckpointFit()
	d.linkCheckpoint(d.editHistory(h.Project), saved, len(h.Deployments)-1)
	d.setRollbackPhase(h.Project, RollbackRestoring)
}

// returnToRestoredData gives the services the revisions that fit the restored data.
func (d *draft) returnToRestoredData(h ProjectHistory) {
	to, _ := h.Deployment(h.Latest().To)
	to = d.withoutRemovedServices(h.Project, to)
	steps, _ := d.RollbackSteps(h.Project, to) // they were checked at the start, and there is no other way now

	// Each service gets a revision, so that its outcome shows whether it works with these data.
	var all []RollBack
	for _, entry := range to.Services {
		sv, _ := d.Service(entry.Name)
		if slices.ContainsFunc(sv.Revisions, func(r Revision) bool { return r.Number == entry.Revision }) {
			all = append(all, RollBack{Service: sv.Name, Left: sv.Newest().Number, To: entry.Revision})
		}
	}
	d.returnServices(h.Project, all, RollbackOfData)

	running := slices.Concat(h.Rollback.Running, without(steps.Start, h.Rollback.Running...))
	for _, sv := range d.ProjectServices(h.Project) {
		if _, listed := to.Service(sv.Name); listed || sv.Removing {
			continue
		}

		if sv.IsOneTime() || len(sv.Spec.Before) > 0 { // its migration is undone, so it must run again
			s, _ := d.editService(sv.Name)
			restart := PutService{Spec: sv.Spec, Restart: CheckpointName(d.index), By: h.Latest().By,
				Why: "its data were rolled back"}
			s.Index = d.index
			d.addRevision(s, restart.newRevision(sv.Newest()))
		}

		d.editLatest(h.Project).drop(sv.Name)
		if slices.Contains(running, sv.Name) {
			d.stopAdded(h.Project, sv.Name)
		}
		running = without(running, sv.Name)
	}

	d.editHistory(h.Project).Rollback.Running = running
}

// giveUpDataRollback lets the services start again, unless some of their data have been replaced.
func (d *draft) giveUpDataRollback(project, reason string) {
	h := d.History(project)
	d.cancelCheckpoint(project, reason)
	d.abortRollbackRestores(h, reason)
	d.setRollbackPhase(project, RollbackStarting)
	if h.Rollback.Replaced {
		reason += "; the services stay stopped, because these volumes were not restored with the others: " +
			strings.Join(h.Rollback.Pending, ", ")
		d.editHistory(project).Rollback.Running = nil
		d.editLatest(project).markHalfRestored(d.truncateReason(reason))
	} else {
		d.editLatest(project).markAborted(d.truncateReason(reason + "; the data are unchanged"))
	}
	d.appendEvent(Event{Kind: "data-rollback-failed", Project: project, // it has a user if it was canceled
		Reason: fmt.Sprintf("project %s: %s", project, d.History(project).Latest().Reason)})
}

func (d *draft) abortRollbackRestores(h ProjectHistory, reason string) {
	for _, key := range h.Rollback.Pending {
		if r, active := d.RestoreOf(key); active && !r.Automatic {
			_, _ = AbortRestore{ID: r.ID, Reason: reason}.apply(d) // it is active
		}
	}
}

func (d *draft) endDataRollback(project string) {
	d.editHistory(project).Rollback = DataRollback{}
	deployment := d.editLatest(project)
	if deployment.EndedEarly() {
		deployment.Outcome = Failed
		return
	}
	deployment.markFinished()
	d.appendEvent(Event{Kind: "data-rollback-finished", Project: project,
		Reason: fmt.Sprintf("project %s is back at deployment %d", project, deployment.To)})
}

// recordRollbackRestore notes that a volume has been replaced, if a rollback was waiting for that.
func (d *draft) recordRollbackRestore(key string) {
	if h, rollsBack := d.dataRollbackOf(key); rollsBack {
		r := &d.editHistory(h.Project).Rollback
		r.Pending, r.Replaced = without(r.Pending, key), true
	}
}

// checkDuringRollback refuses to stop or start a service during a rollback with data, except as a step of it.
func (ss StopService) checkDuringRollback(s *State) error {
	sv, _ := s.Service(ss.Service)
	if ss.Rollback == 0 {
		return s.CheckNoDataRollback(sv.Spec.Project)
	}
	r := s.History(sv.Spec.Project).Rollback
	startsTooEarly := !ss.Stopped && r.Phase != RollbackStarting
	if r.Index != ss.Rollback || startsTooEarly {
		return fmt.Errorf("%w: the rollback of project %s", ErrStale, sv.Spec.Project)
	}
	return nil
}
