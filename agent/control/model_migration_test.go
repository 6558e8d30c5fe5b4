package control

import (
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// That the wait ends is part of promiseHealthy: only awaitsStoppedMigration is a cause for it.
const promiseSharedCode = "the code waits for the migration of another service"

// sharedCode is a service with the image of another one.
type sharedCode struct{ service, image string }

// addSharedCode adds a worker with the image of the deployment's first service.
func (m *clusterModel) addSharedCode(d *modelDeployment) {
	first := d.specs[0]
	worker := m.newSpec(modelProject, "cron", []string{"single", "job"})
	worker.Image = first.Image
	d.specs = append(d.specs, worker)

	if len(first.Before) > 0 {
		d.after = map[string][]fsm.Migration{worker.Name: {{Service: first.Name}}}
	}
}

// withMigrationRevisions completes a command as orchctl does, from the responses to its earlier changes.
func (m *clusterModel) withMigrationRevisions(c fsm.Command) fsm.Command {
	put, isPut := c.(fsm.PutService)
	if !isPut || len(put.After) == 0 {
		return c
	}

	sv, _ := m.s.Service(put.After[0].Service)
	put.After = nil
	if i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Spec.Image == put.Spec.Image }); i >= 0 {
		put.After = []fsm.Migration{{Service: sv.Name, Revision: sv.Revisions[i].Number}}
	}
	return put
}

// followMigrations notes who has to wait. A first deployment does not, nor does a revision that a user rolls back to.
func (m *clusterModel) followMigrations(command fsm.Command, before *fsm.State) {
	switch c := command.(type) {
	case fsm.PutService:
		was, _ := before.Service(c.Spec.Name)
		isGood := func(r fsm.Revision) bool { return r.Outcome == fsm.Good }
		if len(c.After) > 0 && slices.ContainsFunc(was.Revisions, isGood) {
			m.updates.migrations[sharedCode{c.Spec.Name, c.Spec.Image}] = c.After[0].Service
		}

	case fsm.RollBack:
		if sv, _ := m.s.Service(c.Service); !c.Failed {
			delete(m.updates.migrations, sharedCode{sv.Name, sv.Spec.Image})
		}
	}
}

// checkSharedCode is called for each container that starts, also for a job.
func (m *clusterModel) checkSharedCode(c *modelContainer) {
	migrating, waits := m.updates.migrations[sharedCode{c.spec.Name, c.spec.Image}]
	if !waits {
		return
	}

	m.stats.checks[promiseSharedCode]++
	if !m.promises.migrated[c.spec.Image] {
		m.fail(promiseSharedCode, "%s starts with %s before the migration of %s", c, c.spec.Image, migrating)
	}
}

// migratingService returns the service whose migration a spec was told to wait for. It is zero if it has been removed.
func (m *clusterModel) migratingService(s appspec.Spec) (sv fsm.Service, waits bool) {
	name, waits := m.updates.migrations[sharedCode{s.Name, s.Image}]
	if waits && m.hasService(name) {
		sv, _ = m.s.Service(name)
	}
	return sv, waits
}

// hasLostMigration reports whether the migration that a service waits for has failed, or is no longer to be run.
func (m *clusterModel) hasLostMigration(sv fsm.Service) bool {
	other, waits := m.migratingService(sv.Spec)
	isLost := other.Spec.Image != sv.Spec.Image || isBadRevision(other.Newest()) || m.hasRunFailedByFault(other)
	if !waits || !isLost {
		return false
	}

	m.stats.paths["rollback for another service's migration"]++
	return true
}

// awaitsStoppedMigration reports whether a service waits for a migration that only a user can start.
func (m *clusterModel) awaitsStoppedMigration(sv fsm.Service) bool {
	other, _ := m.migratingService(sv.Spec)
	return other.Stopped && other.Spec.Image == sv.Spec.Image && other.NeedsBeforeTask()
}
