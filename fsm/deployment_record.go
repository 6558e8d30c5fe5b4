package fsm

import (
	"cmp"
	"slices"

	"orch/fsm/appspec"
)

// editHistory returns a writable copy of a project's history, which it adds if necessary. The pointer is
// valid until the next call.
func (d *draft) editHistory(project string) *ProjectHistory {
	d.Histories, d.Changed = slices.Clone(d.Histories), d.index
	i, ok := findHistory(d.Histories, project)
	if !ok {
		d.Histories = slices.Insert(d.Histories, i, ProjectHistory{Project: project})
	}
	h := &d.Histories[i]
	h.Deployments, h.Checkpoints = slices.Clone(h.Deployments), slices.Clone(h.Checkpoints)
	for i := range h.Deployments {
		h.Deployments[i].Services = slices.Clone(h.Deployments[i].Services)
	}
	return h
}

// editLatest returns a writable copy of a project's latest deployment, which must exist.
func (d *draft) editLatest(project string) *Deployment {
	h := d.editHistory(project)
	return &h.Deployments[len(h.Deployments)-1]
}

// editDeployment returns a writable copy of a deployment, which must exist.
func (d *draft) editDeployment(project string, number uint64) *Deployment {
	all := d.editHistory(project).Deployments
	return &all[slices.IndexFunc(all, func(old Deployment) bool { return old.Number == number })]
}

// editDeployments calls edit with each deployment of a project.
func (d *draft) editDeployments(project string, edit func(*Deployment)) {
	if len(d.History(project).Deployments) == 0 {
		return
	}
	deployments := d.editHistory(project).Deployments
	for i := range deployments {
		edit(&deployments[i])
	}
}

// editEntries calls edit with the entries of a service in all deployments of its project.
func (d *draft) editEntries(spec appspec.Spec, edit func(*DeployedService)) {
	d.editDeployments(spec.Project, func(deployment *Deployment) {
		if i, ok := findEntry(deployment.Services, spec.Name); ok && deployment.Services[i].Revision != 0 {
			edit(&deployment.Services[i])
		}
	})
}

func (d *draft) dropOrphanedHistories() {
	d.Histories = filter(d.Histories, func(h ProjectHistory) bool { _, ok := d.Project(h.Project); return ok })
}

// changedEntry describes a service whose newest revision the deployment has made.
func changedEntry(sv Service) DeployedService {
	entry := DeployedService{Name: sv.Name, Revision: sv.Newest().Number, Changed: true}
	entry.followRollout(sv)
	return entry
}

// unchangedEntry describes a service as the deployment has found it.
func unchangedEntry(sv Service) DeployedService {
	entry := DeployedService{Name: sv.Name, Revision: sv.Newest().Number}
	if sv.Newest().Outcome == Rolling && !sv.Stopped {
		entry.followRollout(sv)
	}
	return entry
}

// followRollout makes the result of the deployment depend on the service's newest revision.
func (e *DeployedService) followRollout(sv Service) {
	e.Rollout = sv.Newest().Number
	e.Outcome = sv.Newest().Outcome
	e.Stopped = sv.Stopped && !sv.StartPending
}

func (d *Deployment) drop(service string) {
	d.Services = filter(d.Services, func(s DeployedService) bool { return s.Name != service })
}

// remove records that the deployment has removed or stopped a service.
func (d *Deployment) remove(service string) {
	d.drop(service)
	d.Dropped = append(slices.Clip(d.Dropped), service)
}

func (d *Deployment) put(entry DeployedService) {
	i, listed := findEntry(d.Services, entry.Name)
	rest := d.Services[i:]
	if listed {
		rest = rest[1:]
	}
	d.Services = slices.Concat(d.Services[:i], []DeployedService{entry}, rest)
}

// beginDeployment adds a deployment that has changed nothing yet. to is the one that it returns to, or 0.
func (d *draft) beginDeployment(project string, r DeploymentRequest, to uint64) *Deployment {
	d.cancelCheckpoint(project, "a deployment began first")
	h := d.editHistory(project)
	last := h.Latest()
	r = r.truncated()

	// A checkpoint from before the last deployment does not have the data that fit that one's code.
	if c, _ := h.Checkpoint(r.Checkpoint); r.Checkpoint != 0 && (!c.IsCopied() || c.ID < last.Index) {
		r.Checkpoint, r.NoCheckpoint = 0, true
	}
	d.linkCheckpoint(h, r.Checkpoint, len(h.Deployments))
	d.recordCheckpointPurposes(h)

	next := Deployment{Number: last.Number + 1, Index: d.index, At: d.Stamp, By: d.by, Request: r, To: to}
	next.AfterFailure = r.Command != CommandApply && last.leavesFailedData()
	for sv := range d.servicesOf(project) {
		if !sv.Removing && !sv.StartPending {
			next.Services = append(next.Services, unchangedEntry(*sv))
		}
	}

	if len(h.Deployments) >= maxDeployments {
		h.dropOldestDeployment(to, h.Current().Number, d.keptRollbackTarget(project))
	}

	h.Deployments = append(h.Deployments, next)
	return &h.Deployments[len(h.Deployments)-1]
}

// leavesFailedData reports whether the data after d are those of an unsuccessful deployment.
func (d Deployment) leavesFailedData() bool {
	unsuccessful := d.Result() != Good && d.Result() != Rolling
	return unsuccessful || d.AfterFailure
}

// linkCheckpoint makes a checkpoint the next one of those among the first n deployments that have none.
func (d *draft) linkCheckpoint(h *ProjectHistory, id uint64, n int) {
	c, taken := h.Checkpoint(id)
	for i := range h.Deployments[:n] {
		old := &h.Deployments[i]
		if old.checkpointFit() != awaitsCheckpoint {
			continue
		}

		old.NextCheckpoint = id
		if taken && d.AtLevel() >= ResilienceLevel {
			old.ImageBeforeCheckpoint = d.deployedOtherImage(h.Project, *old, c.At)
		}
	}
}

// requestOf returns the request of a command. One from an older client has none. Its changes belong
// together if its user holds the project's lock.
func (d *draft) requestOf(r *DeploymentRequest, project, command, why string) DeploymentRequest {
	if r != nil {
		request := *r
		request.Why = cmp.Or(request.Why, why)
		return request
	}
	request := DeploymentRequest{Command: command, Why: why}
	for _, l := range d.ApplyLocks {
		if l.Project == project && l.By == d.by && l.Expires > d.Stamp && command == CommandApply {
			request.ID = l.ID
		}
	}
	return request
}

// recordChange adds the newest revision of a service, or its removal, to the deployment of a request.
func (d *draft) recordChange(sv Service, r DeploymentRequest) {
	project := sv.Spec.Project
	if _, exists := d.Project(project); !exists || d.AtLevel() < DeploymentLevel {
		return
	}

	last := d.History(project).Latest()
	sameCommand := r.ID != "" && last.Request.ID == truncate(r.ID) && last.Outcome == ""
	if !sameCommand && !last.IsContinuedBy(r, append([]string{sv.Name}, r.Remaining...)) {
		d.beginDeployment(project, r, 0)
	}

	deployment := d.editLatest(project)
	deployment.Request.ID, deployment.Request.Remaining = truncate(r.ID), d.remainingAfter(sv.Spec, r)
	deployment.Request.Atomic = deployment.Request.Atomic || r.Atomic

	switch {
	case sv.Removing:
		deployment.remove(sv.Name)
	case sv.StartPending && r.Command != CommandApply && d.AtLevel() >= IntegrityLevel:
		// Only an apply starts it. If it were listed, a rollback to this deployment would too.
	default:
		deployment.put(changedEntry(sv))
	}

	d.renewDeadline(project, r.Wait)
}

// remainingAfter keeps only as many names as the project may have services, because records are never refused.
func (s *State) remainingAfter(spec appspec.Spec, r DeploymentRequest) []string {
	names := filter(r.Remaining, func(name string) bool { return name != spec.Name && appspec.ValidName(name) })
	return names[:min(len(names), max(s.Share(spec.Project).Addresses, s.countServices(spec.Project)))]
}

// recordNoChange keeps a deployment from waiting for a service that turned out to need no change.
func (d *draft) recordNoChange(spec appspec.Spec, r *DeploymentRequest) {
	last := d.History(spec.Project).Latest().Request
	if r != nil && last.ID == r.ID && slices.Contains(last.Remaining, spec.Name) {
		d.editLatest(spec.Project).Request.Remaining = d.remainingAfter(spec, *r)
	}
}

// recordExistingProjects gives each project a deployment to return to from its first.
func (d *draft) recordExistingProjects() {
	for _, p := range d.Projects {
		if len(d.ProjectServices(p.Name)) > 0 {
			d.beginDeployment(p.Name, DeploymentRequest{Command: CommandUpgrade}, 0)
		}
	}
}

// recordOutcome copies the outcome of a revision to the deployments that wait for it.
func (d *draft) recordOutcome(r Revision) {
	d.editEntries(r.Spec, func(entry *DeployedService) {
		if entry.Rollout == r.Number {
			entry.Outcome = r.Outcome
		}
	})
}

// recordAutomaticRollback makes the rollback of a failed revision part of its deployment.
func (d *draft) recordAutomaticRollback(sv Service, failed uint64) {
	d.editEntries(sv.Spec, func(entry *DeployedService) {
		if entry.Revision == failed {
			entry.Revision = sv.Newest().Number
		}
	})
}

// recordRemovalStart adds a removal to the deployment of its request, or else gives it a line of its own.
func (d *draft) recordRemovalStart(sv Service, r *DeploymentRequest) {
	request := d.requestOf(r, sv.Spec.Project, CommandApply, "")
	if request.ID == "" {
		if d.AtLevel() < IntegrityLevel {
			return
		}
		request = DeploymentRequest{Command: CommandRemove}
	}
	last := d.History(sv.Spec.Project).Latest()
	entry, _ := last.Service(sv.Name)
	if request.Command == CommandRemove && last.AwaitsDeadline() && !entry.Changed {
		d.editLatest(sv.Spec.Project).remove(sv.Name) // a later line would keep --atomic from rolling back
		return
	}
	d.recordChange(sv, request)
}

// recordRemoval keeps a later service of the same name from being taken for this one.
func (d *draft) recordRemoval(sv Service) {
	d.editDeployments(sv.Spec.Project, func(old *Deployment) {
		if entry, _ := old.Service(sv.Name); entry.Revision != 0 && d.AtLevel() >= IntegrityLevel {
			old.RemovedVolumes = slices.Concat(old.RemovedVolumes, d.volumesWithData(sv, entry.Revision))
		}
	})
	d.editEntries(sv.Spec, func(entry *DeployedService) {
		entry.Revision = 0
		if entry.Outcome == Rolling {
			entry.Outcome = Replaced
		}
	})
}

// recordServiceStart lets the rollout of a service that was stopped count. One that was waiting for an
// apply joins the current deployment.
func (d *draft) recordServiceStart(sv Service) {
	d.editEntries(sv.Spec, func(entry *DeployedService) {
		entry.Stopped = entry.Stopped && entry.Rollout != sv.Newest().Number
	})
	current := d.History(sv.Spec.Project).Current()
	if _, listed := current.Service(sv.Name); !listed && current.Number != 0 {
		d.editDeployment(sv.Spec.Project, current.Number).put(unchangedEntry(sv))
	}
}

// recordContainerStart notes what a row's first report says about the project's data.
func (d *draft) recordContainerStart(row Container) {
	if len(d.Histories) == 0 {
		return
	}

	sv, _ := d.Service(row.Service)
	if row.Build != sv.Newest().Build || sv.Newest().Outcome == Good {
		return
	}

	if d.AtLevel() >= ResilienceLevel && d.BringsOtherImage(sv) {
		d.editDeployments(sv.Spec.Project, func(deployment *Deployment) {
			deployment.OtherImage = deployment.OtherImage || deployment.rollsOut(sv)
		})
	}

	switch {
	case sv.IsOneTime():
		d.recordMigration(sv, row.Began) // the container has started before this report
	case d.BringsNewImage(sv):
		d.editDeployments(sv.Spec.Project, func(deployment *Deployment) {
			deployment.NewImage = deployment.NewImage || deployment.rollsOut(sv)
		})
	}
}

// recordMigration notes that the before command or the run of a service's newest revision has started. The
// deployments with that revision need a checkpoint from after it, and all others one from before it.
func (d *draft) recordMigration(sv Service, began int64) {
	d.editDeployments(sv.Spec.Project, func(deployment *Deployment) {
		entry, _ := deployment.Service(sv.Name)
		hasRevision := entry.Revision == sv.Newest().Number
		hasCheckpoint := deployment.NextCheckpoint != 0

		deployment.Migrated = deployment.Migrated || deployment.rollsOut(sv)
		if deployment.rollsOut(sv) && d.AtLevel() >= IntegrityLevel {
			deployment.MigratedBy = append(without(deployment.MigratedBy, sv.Name), sv.Name)
			deployment.MigratedAt = cmp.Or(deployment.MigratedAt, began)
		}

		checkpointTooEarly := hasRevision && hasCheckpoint
		checkpointTooLate := !hasRevision && !hasCheckpoint
		if checkpointTooEarly || checkpointTooLate {
			deployment.markCheckpointUnfit()
		}
		if !hasRevision && (deployment.NextMigration == 0 || began < deployment.NextMigration) {
			deployment.NextMigration = began
		}
	})
}

// rollsOut reports whether the result of the deployment depends on a service's newest revision.
func (d Deployment) rollsOut(sv Service) bool {
	entry, _ := d.Service(sv.Name)
	return entry.Revision != 0 && entry.Rollout == sv.Newest().Number
}

// protected returns the deployments that are kept with their revisions and the checkpoints after them,
// however many follow.
func (h ProjectHistory) protected() []Deployment {
	successful, candidate := h.LastSuccessful(), h.last(Deployment.isRollbackCandidate)
	numbers := []uint64{successful.Number, candidate.Number}
	if h.Rollback.InProgress() {
		numbers = append(numbers, h.Latest().To, h.Latest().Undo)
	}
	return filter(h.Deployments, func(d Deployment) bool { return slices.Contains(numbers, d.Number) })
}

// keptRollbackTarget returns the deployment that a rollback would choose once no restart is under way, or 0.
func (d *draft) keptRollbackTarget(project string) uint64 {
	if d.AtLevel() < IntegrityLevel {
		return 0
	}
	if d.rollbackTargets == nil {
		d.rollbackTargets = map[string]uint64{}
	}
	if _, known := d.rollbackTargets[project]; !known {
		d.rollbackTargets[project] = d.lastDifferent(d.History(project), d.hasCodeOf).Number
	}
	return d.rollbackTargets[project]
}

// keepsRevision reports whether a protected deployment needs a revision, or the choice of a rollback's target does.
func (d *draft) keepsRevision(sv Service, revision uint64) bool {
	h := d.History(sv.Spec.Project)
	hasRevision := func(old Deployment) bool {
		entry, _ := old.Service(sv.Name)
		return entry.Revision == revision
	}
	if slices.ContainsFunc(h.protected(), hasRevision) {
		return true
	}
	candidate := h.last(func(old Deployment) bool { return hasRevision(old) && old.isRollbackCandidate() })
	if candidate.Number == 0 {
		return false
	}
	// Without its revision, a candidate after the target would seem to differ from what runs, and be chosen instead.
	target := d.keptRollbackTarget(h.Project)
	return target != 0 && candidate.Number >= target
}

// dropOldestDeployment makes room for another. It spares the protected ones, and those with these numbers.
func (h *ProjectHistory) dropOldestDeployment(spared ...uint64) {
	for _, p := range h.protected() {
		spared = append(spared, p.Number)
	}
	oldest := slices.IndexFunc(h.Deployments, func(old Deployment) bool { return !slices.Contains(spared, old.Number) })
	h.Deployments = slices.Delete(h.Deployments, oldest, oldest+1)
}

// recordCheckpointPurposes copies to each checkpoint what its deployment has done, before either is dropped.
func (d *draft) recordCheckpointPurposes(h *ProjectHistory) {
	if d.AtLevel() < ResilienceLevel {
		return
	}

	for _, deployment := range h.Deployments {
		i := slices.IndexFunc(h.Checkpoints, func(c Checkpoint) bool { return c.ID == deployment.Request.Checkpoint })
		if i >= 0 {
			h.Checkpoints[i].BeforeMigration = deployment.Migrated
			h.Checkpoints[i].BeforeNewImage = deployment.NewImage
		}
	}
}

// protectedCheckpoints returns the IDs of the checkpoints that later ones do not push out. Every new image takes a
// checkpoint, so the rarer and riskier changes keep their newest.
func (s *State) protectedCheckpoints(h ProjectHistory) []uint64 {
	var beforeMigration, beforeNewImage uint64
	for _, c := range h.Checkpoints {
		if !s.CheckpointStatus(h, c.ID, s.Stamp).Usable() {
			continue
		}
		if c.BeforeMigration {
			beforeMigration = c.ID
		}
		if c.BeforeNewImage {
			beforeNewImage = c.ID
		}
	}

	ids := []uint64{beforeMigration, beforeNewImage}
	for _, deployment := range h.protected() {
		ids = append(ids, deployment.NextCheckpoint)
	}
	return ids
}
