package fsm

import "slices"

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
