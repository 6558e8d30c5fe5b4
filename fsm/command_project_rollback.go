package fsm

import (
	"cmp"
	"fmt"
	"slices"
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
