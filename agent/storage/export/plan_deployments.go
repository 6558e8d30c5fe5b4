package export

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"orch/agent/api"
	"orch/agent/storage/restic"
	"orch/fsm"
)

// mismatch is why the exported specs of a project may not fit the data that return.
type mismatch struct {
	reason string
	// setAside are the volumes that return with data which a rollback has replaced, or was about to.
	setAside []string
}

// precedes reports whether a backup has the data from before the rollback. One of an earlier release has no
// deployment.
func (r volumeRollback) precedes(b restic.Snapshot) bool {
	return cmp.Or(b.DeploymentIndex, b.Copy) < r.Index
}

// withoutRolledBackData replaces the backups from before a volume's rollback with the checkpoint that the rollback
// has restored. That checkpoint is all that fits the exported specs until the volume's next backup.
func (s source) withoutRolledBackData(v exportedVolume, backups []restic.Snapshot) []restic.Snapshot {
	later := slices.DeleteFunc(slices.Clone(backups), v.RolledBack.precedes)
	if len(later) > 0 || v.RolledBack.Index == 0 {
		return later
	}

	for _, c := range s.checkpoints {
		if c.Checkpoint == v.RolledBack.Checkpoint && s.belongsTo(v, c) {
			return []restic.Snapshot{c}
		}
	}
	return backups // findMismatch keeps the project stopped
}

// holdMismatchedProjects keeps a project stopped if its exported specs may not fit its data. They could otherwise
// repeat a migration that was rolled back.
func (p *restorePlan) holdMismatchedProjects() {
	for _, project := range p.Projects {
		m := p.findMismatch(project)
		if m.reason == "" {
			continue
		}

		for _, s := range p.servicesOf(project.Name) {
			sv, _ := p.after.Service(s.Spec.Name)
			if !p.wasRunning(s) || !sv.Stopped {
				continue
			}

			// A pending service would be exported as one that runs, and the next recovery would start it.
			p.holdForUser(sv.Name, "project %s needs its file first", project.Name)
			p.mismatches[project.Name] = m
			p.problem(project.Name, "its exported specs may not fit its data: %s", m.reason)
		}
	}
}

// findMismatch returns the zero value if nothing shows that the specs and the data differ.
func (p *restorePlan) findMismatch(project exportedProject) (m mismatch) {
	specs := cmp.Or(project.Deployment.Index, p.index)
	if specs == 0 {
		return m
	}

	if project.Deployment.RollingBack {
		m.reason = "the export was stored during a rollback with data"
	}

	for _, v := range p.Volumes {
		if v.Project != project.Name {
			continue
		}

		saved, isSaved := p.latestSetAside(v)
		isRolledBackSince := isSaved && saved.DeploymentIndex > specs
		if isRolledBackSince {
			m.reason = cmp.Or(m.reason,
				fmt.Sprintf("deployment %d, a rollback with data, is missing from the export", saved.Deployment))
			if saved.At.After(p.report.At) { // a restore at that time has to come to the same result
				p.report.At = saved.At
			}
		}

		b, returns := p.returning[v.Key]
		switch {
		case !returns:
		case isRolledBackSince && b.DeploymentIndex < saved.DeploymentIndex:
			m.setAside = append(m.setAside, v.Key)
		case b.DeploymentIndex > specs && b.Project == project.Name:
			m.reason = cmp.Or(m.reason,
				fmt.Sprintf("the backup of volume %s is from deployment %d, which is later than the export",
					v.Key, b.Deployment))
		case b.Checkpoint == 0 && v.RolledBack.precedes(b):
			m.reason = cmp.Or(m.reason,
				fmt.Sprintf("volume %s was rolled back, and has only backups from before that", v.Key))
			m.setAside = append(m.setAside, v.Key)
		}
	}

	return m
}

// latestSetAside returns the newest checkpoint in which a rollback has saved a volume before replacing it.
func (s source) latestSetAside(v exportedVolume) (restic.Snapshot, bool) {
	for _, c := range s.checkpoints {
		if c.BeforeRestore && s.belongsTo(v, c) {
			return c, true
		}
	}
	return restic.Snapshot{}, false
}

// mismatchSteps say how to give each such project specs and data that fit. They come before any service starts.
func (p *restorePlan) mismatchSteps() (steps []api.NextStep) {
	for _, project := range slices.Sorted(maps.Keys(p.mismatches)) {
		m := p.mismatches[project]
		steps = append(steps, api.NextStep{
			What: fmt.Sprintf("Project %s is stopped, because %s. Its exported specs could repeat a migration that "+
				"was rolled back. Before you start it, apply the file of the version that fits its data; "+
				"after a rollback, that is the earlier version. Then start only the services that the file has:",
				project, m.reason),
			Commands: []string{fmt.Sprintf("orchctl apply -p %s -f FILE --prune", project)},
		})

		for _, key := range m.setAside {
			steps = append(steps, api.NextStep{
				What: fmt.Sprintf("Volume %s has its data from before that rollback. To roll it back too, "+
					"restore the checkpoint or backup from before the bad version:", key),
				Commands: []string{
					fmt.Sprintf("%s volume backups %s", command, key),
					fmt.Sprintf("%s volume restore %s --from ID", command, key),
				},
			})
		}
	}
	return steps
}

// noteReturning records the backup whose data a volume gets, or has got.
func (p *restorePlan) noteReturning(v exportedVolume, b restic.Snapshot) {
	p.returning[v.Key] = b
	if b.Checkpoint != 0 {
		p.problem(v.Project, "volume %s returns from checkpoint %s, because it has no backup since it was rolled "+
			"back to that", v.Key, fsm.CheckpointName(b.Checkpoint))
	}
}
