package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// RollBackProject returns every service of a project to the revision that it had after deployment To. It
// runs no before command and no one-time service, and restores no data.
type RollBackProject struct {
	Project string `json:"project" level:"19"`
	To      uint64 `json:"to"`
	// Base is the latest deployment. With Atomic, that one has failed, and the rollback becomes part of it.
	Base   uint64 `json:"base"`
	Atomic bool   `json:"atomic,omitempty"`
	// Request is unique for each request, so that a repeated command changes nothing.
	Request string `json:"request"`
	By      string `json:"by,omitempty"`
	Why     string `json:"why,omitempty"`
}

// Kind implements Command.
func (RollBackProject) Kind() Kind { return KindRollBackProject }

func (c RollBackProject) author() string { return c.By }

// isApplied reports whether the latest deployment already has the result of the command.
func (c RollBackProject) isApplied(last Deployment) bool {
	if c.Request != "" && last.Request.ID == truncate(c.Request) {
		return true
	}
	return c.Atomic && last.Number == c.Base && last.RollbackType() != NoRollback
}

func (c RollBackProject) apply(d *draft) (any, error) {
	h := d.History(c.Project)
	if c.isApplied(h.Latest()) {
		return nil, nil
	}

	to, err := h.Deployment(c.To)
	if err = cmp.Or(d.CheckNoDataRollback(c.Project), h.checkLatest(c.Base), err); err != nil {
		return nil, err
	}

	if c.Atomic {
		to = d.withoutRemovedServices(c.Project, to)
	}

	steps, err := d.codeRollbackSteps(h, to)
	if err != nil {
		return nil, err
	}
	if steps.Idle() && !c.Atomic {
		return nil, nil
	}

	rollbackType := RollbackOfCode
	if c.Atomic {
		rollbackType = RollbackAfterFailure
		d.editLatest(c.Project).markRolledBack(c.To, truncate(c.Why))
		isSafe := func(b RollBack) bool { return !slices.Contains(steps.Upgraded, b.Service) }
		steps.Return = filter(steps.Return, isSafe)
		steps.Stop = append(steps.Stop, d.addedButNotStarted(h.Latest(), to)...)
	} else {
		d.beginDeployment(c.Project, DeploymentRequest{ID: c.Request, Command: CommandRollback, Why: c.Why}, c.To)
	}

	d.usePreview(c.Project)
	d.returnServices(c.Project, steps.Return, rollbackType)
	for _, name := range steps.Stop {
		d.stopAdded(c.Project, name)
	}
	for _, name := range steps.Start {
		_, _ = StopService{Service: name}.stopOrStart(d) // it exists, and is not being deleted
	}

	return nil, nil
}

// returnServices adds the revisions of a rollback, and records them in the latest deployment. After a failure,
// that is the deployment which they undo.
func (d *draft) returnServices(project string, steps []RollBack, rollbackType RollbackType) {
	deployment := d.History(project).Latest()
	failed := rollbackType == RollbackAfterFailure
	for _, b := range steps {
		s, _ := d.editService(b.Service) // RollbackSteps has found it, and its revision
		to := s.Revisions[slices.IndexFunc(s.Revisions, func(r Revision) bool { return r.Number == b.To })]
		b.By, b.Failed = deployment.By, failed
		b.Reason = fmt.Sprintf("rollback to deployment %d", deployment.To)
		if failed {
			b.Reason = fmt.Sprintf("deployment %d failed", deployment.Number)
		}

		oneTime := s.skipsRunOf(to)
		d.rollBack(s, b, to)
		s, _ = d.editService(b.Service)
		d.skipMigration(s, oneTime)
		s.Revisions[len(s.Revisions)-1].DataRestored = rollbackType == RollbackOfData

		entry := changedEntry(*s)
		if failed {
			entry, _ = d.History(project).Latest().Service(s.Name)
			entry.Name, entry.Revision = s.Name, s.Newest().Number
		}
		d.editLatest(project).put(entry)
	}
}

// skipMigration keeps the newest revision, which a rollback has added, from running a before command or
// running once. A one-time service still returns to its revision, so that the next apply runs it again.
func (d *draft) skipMigration(s *Service, oneTime bool) {
	s.Revisions = slices.Clone(s.Revisions)
	r := &s.Revisions[len(s.Revisions)-1]
	r.SkipsBefore = len(r.Spec.Before) > 0
	if !oneTime {
		return
	}
	const reason = "not run again by the rollback"
	if !s.Completed() {
		s.Finished = nil
		for i := range max(1, s.Spec.Scale.Min, s.Decision.Desired) {
			skipped := FinishedContainer{Build: r.Build, Number: i + 1, Reason: reason, At: d.Stamp}
			s.Finished = append(s.Finished, skipped)
		}
	}
	d.setOutcome(r, Good, CauseOther, reason)
}

// stopAdded stops a service that was added after the deployment that a rollback returns to. The next apply of
// a file that has it starts it again.
func (d *draft) stopAdded(project, service string) {
	_, _ = StopService{Service: service, Stopped: true}.stopOrStart(d) // it exists, and is not being deleted
	s, _ := d.editService(service)
	s.StartPending, s.Index = true, d.index
	d.editLatest(project).remove(service)
}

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
