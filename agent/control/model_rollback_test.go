package control

import (
	"maps"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The promises about checkpoints and rollbacks with data.
const (
	promiseSide       = "nothing starts on data of the wrong side of a rollback"
	promiseSetAside   = "the writes that a rollback sets aside are stored first"
	promiseUndo       = "the undo of a rollback returns the writes that it set aside"
	promiseCheckpoint = "a checkpoint is frozen before the first change of its deployment"
	promiseSchedule   = "a checkpoint neither postpones an ordinary backup nor adds one"
	promiseRollback   = "a rollback with data ends, and starts the services that ran"
)

// rollbackLimit is how long a rollback may take after the faults have ended.
const rollbackLimit = 6 * time.Minute

// rollbackHistory is what the checks remember of the project's deployments.
type rollbackHistory struct {
	current *modelRollback // until a user changes the project after it

	began      map[uint64]uint64          // the index of each deployment's first change
	deployedBy map[string]uint64          // the deployment of each image
	migratedAt map[uint64]int             // the version of the data when a deployment's first migration started
	setAside   map[uint64]map[string]int  // the versions that a rollback to a deployment must return, by key
	frozenAt   map[volumeAt]uint64        // the index at the last round of each copy
	ordinary   map[string]fsm.StandbyCopy // the last copy that was not made only for a checkpoint
}

// modelRollback is what a user expects of a rollback with data.
type modelRollback struct {
	to, undo  uint64
	images    map[string]string // by service
	revisions map[string]uint64 // by service; after `env set`, several have the same image
	ran       []string
	volumes   []string
	pending   []string
	saves     bool   // it takes a checkpoint of the present
	replaced  bool   // it has replaced a volume, or undoes one that has
	atRest    uint64 // the index at which the services had stopped
}

func newRollbackHistory() rollbackHistory {
	return rollbackHistory{began: map[uint64]uint64{}, deployedBy: map[string]uint64{}, migratedAt: map[uint64]int{},
		setAside: map[uint64]map[string]int{}, frozenAt: map[volumeAt]uint64{},
		ordinary: map[string]fsm.StandbyCopy{}}
}

// followDeployments runs after each command that has changed the state, and before followData.
func (m *clusterModel) followDeployments(source string, c fsm.Command, before *fsm.State) {
	was, h, seen := before.History(modelProject), m.s.History(modelProject), &m.rollbacks
	last := h.Latest()
	begins := last.Number != was.Latest().Number
	if begins {
		seen.began[last.Number] = m.s.Applied
	}
	switch c := c.(type) {
	case fsm.PutService:
		if c.Spec.Project == modelProject && seen.deployedBy[c.Spec.Image] == 0 {
			seen.deployedBy[c.Spec.Image] = last.Number
		}
		if c.Deployment != nil && c.Deployment.Checkpoint != 0 && begins && last.Request.Checkpoint == 0 {
			m.stats.paths["late checkpoint"]++
		}
	case fsm.RollBack:
		m.followAutomaticRollback(c, before)
	case fsm.RemoveService:
		m.stats.paths["removal by "+last.Request.Command]++
	case fsm.RollBackProject:
		m.stats.paths["project rollback"]++
		m.skipMigrations()
	case fsm.FinishAtomic:
		m.promises.atomicEnded = c.Base
		m.skipMigrations()
	case fsm.BeginDataRollback:
		if begins {
			m.beginRollback(was, last, before)
		}
	case fsm.AdvanceDataRollback:
		m.advanceRollback(c, was.Rollback.Phase)
	case fsm.FinishRestore:
		r, _ := before.ActiveRestore(c.ID)
		if was.Rollback.Phase != "" && r.ID > seen.began[last.Number] && !r.Automatic {
			m.replaceVolumes(r.Keys())
		}
	case fsm.FinishStandby:
		for _, old := range before.StandbyRunOf(c.ID) {
			// A volume that was added after the copy was planned has none yet, so its first one is due anyway.
			if b, _ := m.s.BackupRecord(old.Key); !old.Run.ForCheckpoint || old.Standby.ID == 0 {
				seen.ordinary[b.Key] = b.Standby
			}
		}
	case fsm.BeginCheckpoint, fsm.CancelCheckpoint:
		for _, old := range before.Backups {
			if b, _ := m.s.BackupRecord(old.Key); !old.Run.ForCheckpoint && b != old {
				m.fail(promiseSchedule, "%s changes the ordinary copies of %s", commandName(c), b.Key)
			}
		}
	}
	_, starts := c.(fsm.StopService)
	if source == userSource && h.Rollback.Phase == "" && (begins || starts) {
		seen.current = nil
	}
	m.checkCheckpointIsEarlier(h)
}

func (m *clusterModel) checkCheckpointIsEarlier(h fsm.ProjectHistory) {
	d := h.Latest()
	c, _ := h.Checkpoint(d.Request.Checkpoint)
	for _, v := range c.Volumes {
		m.stats.checks[promiseCheckpoint]++
		frozen, began := m.rollbacks.frozenAt[volumeAt{v.Key, v.Copy.ID}], m.rollbacks.began[d.Number]
		if frozen < c.ID || frozen >= began && !c.BeforeRestore {
			m.fail(promiseCheckpoint, "deployment %d began at index %d, and its checkpoint %d has %s as of index %d",
				d.Number, began, c.ID, v.Key, frozen)
		}
	}
}

// followAutomaticRollback allows the target of a rollback with data to fail, if it had not finished rolling out.
func (m *clusterModel) followAutomaticRollback(c fsm.RollBack, before *fsm.State) {
	was, _ := before.Service(c.Service)
	is, _ := m.s.Service(c.Service)
	r := m.rollbacks.current
	if r != nil && c.Failed && was.Newest().From == 0 && r.revisions[c.Service] == was.Newest().Number {
		r.images[c.Service] = is.Spec.Image
	}
}

// skipMigrations allows the revisions of a project's rollback to start without their before command.
func (m *clusterModel) skipMigrations() {
	for _, sv := range m.s.ProjectServices(modelProject) {
		if sv.Index == m.s.Applied {
			m.promises.migrated[sv.Spec.Image] = true
		}
	}
}

func (m *clusterModel) beginRollback(was fsm.ProjectHistory, d fsm.Deployment, before *fsm.State) {
	r := &modelRollback{to: d.To, undo: d.Undo, images: map[string]string{}, revisions: map[string]uint64{},
		volumes: d.Volumes, pending: slices.Clone(d.Volumes), saves: true}
	if undone := m.rollbacks.current; was.Rollback.Phase != "" {
		r.ran = slices.Clone(undone.ran)
		if was.Rollback.Phase == fsm.RollbackRestoring {
			r.saves, r.replaced, r.atRest = false, true, undone.atRest
		}
	}
	to, _ := was.Deployment(d.To)
	for _, sv := range before.ProjectServices(modelProject) {
		if !sv.Stopped && !sv.Removing {
			r.ran = append(r.ran, sv.Name)
		}
		entry, _ := to.Service(sv.Name)
		for _, revision := range sv.Revisions {
			if revision.Number == entry.Revision {
				r.images[sv.Name], r.revisions[sv.Name] = revision.Spec.Image, revision.Number
			}
		}
	}
	m.rollbacks.current = r
}

func (m *clusterModel) advanceRollback(c fsm.AdvanceDataRollback, from fsm.RollbackPhase) {
	switch r := m.rollbacks.current; {
	case c.Failure != "":
		m.stats.paths["rollback given up"]++
	case from == fsm.RollbackStopping:
		r.atRest = m.s.Applied
	case from == fsm.RollbackRestoring:
		m.skipMigrations()
		m.checkRestoredData(r)
		r.ran = slices.DeleteFunc(r.ran, func(name string) bool { return r.images[name] == "" })
	case from == fsm.RollbackStarting:
		m.stats.checks[promiseRollback]++
		for _, name := range r.ran {
			if sv, _ := m.s.Service(name); sv.Stopped {
				m.fail(promiseRollback, "%s stays stopped", name)
			}
		}
	}
}

// replaceVolumes is called while the expected versions are still those of the old data.
func (m *clusterModel) replaceVolumes(keys []string) {
	r := m.rollbacks.current
	if !slices.ContainsFunc(keys, func(key string) bool { return slices.Contains(r.volumes, key) }) {
		return
	}
	if r.saves && !r.replaced {
		versions := map[string]int{}
		for _, key := range r.volumes {
			version, known := m.data.expected[key]
			if !known {
				continue
			}
			m.stats.checks[promiseSetAside]++
			stored := func(b modelBackup) bool { return b.key == key && b.version == version }
			if versions[key] = version; !slices.ContainsFunc(m.checkpoints, stored) {
				m.fail(promiseSetAside, "%v are replaced, and no checkpoint has version %d of %s", keys, version, key)
			}
		}
		m.rollbacks.setAside[r.undo] = versions
	}
	r.replaced = true
	r.pending = slices.DeleteFunc(r.pending, func(key string) bool { return slices.Contains(keys, key) })
	if len(r.pending) > 0 {
		m.stats.paths["half restored"]++
	}
}

func (m *clusterModel) checkRestoredData(r *modelRollback) {
	for _, key := range r.volumes {
		version, known := m.data.expected[key]
		if !known {
			continue
		}
		if want, undoes := m.rollbacks.setAside[r.to][key]; undoes {
			if m.stats.checks[promiseUndo]++; version != want {
				m.fail(promiseUndo, "%s has version %d, want %d", key, version, want)
			}
		}
		for _, number := range slices.Sorted(maps.Keys(m.rollbacks.migratedAt)) {
			if number <= r.to {
				continue
			}
			if m.stats.paths["migration undone"]++; version > m.rollbacks.migratedAt[number] {
				m.fail(promiseSide, "deployment %d gets %s as deployment %d has migrated it", r.to, key, number)
			}
		}
	}
}

// checkSide is called for each container that starts. A node that has been out of touch since before the
// services stopped cannot know of the rollback, and does not have the restored data.
func (m *clusterModel) checkSide(n *modelNode, c *modelContainer) {
	if c.spec.Project != modelProject {
		return
	}
	migrates := c.job == "" && (c.command != "" || c.spec.RunOnce)
	number := m.rollbacks.deployedBy[c.spec.Image]
	if _, ran := m.rollbacks.migratedAt[number]; migrates && !ran {
		m.rollbacks.migratedAt[number] = m.data.version
	}
	r := m.rollbacks.current
	if r == nil || !r.replaced || n.view.Applied < r.atRest {
		return
	}
	switch m.stats.checks[promiseSide]++; {
	case len(r.pending) > 0:
		m.fail(promiseSide, "%s starts on %s before %v are restored", c, n.id, r.pending)
	case c.spec.Image != r.images[c.spec.Name]:
		m.fail(promiseSide, "%s starts with %s on the data of deployment %d, which has %q",
			c, c.spec.Image, r.to, r.images[c.spec.Name])
	case migrates:
		m.fail(promiseSide, "%s migrates the data of deployment %d", c, r.to)
	}
}

// isForgotten reports whether a container has outlived its record into a rollback, because its node was down.
// It gets no requests, so its writes do not count.
func (m *clusterModel) isForgotten(c *modelContainer) bool {
	r := m.rollbacks.current
	return r != nil && m.promises.faulty && c.spec.Project == modelProject && c.seen < r.atRest
}

// checkSchedule compares a plan with the one for a cluster whose standby copies no checkpoint has replaced.
func (m *clusterModel) checkSchedule(actions []Action) {
	for _, a := range actions {
		if c, begins := a.Command.(fsm.BeginStandby); begins && !c.ForCheckpoint {
			m.checkCopyIsDue(c)
		}
	}
	var without *fsm.State
	for i, b := range m.s.Backups {
		ordinary := m.rollbacks.ordinary[b.Key]
		if ordinary.ID == 0 || ordinary.ID >= b.Standby.ID {
			continue
		}
		if without == nil {
			state := *m.s
			state.Backups, without = slices.Clone(state.Backups), &state
		}
		// With the other slot, the next copy would wait for the upload of a checkpoint, which is not part of the schedule.
		ordinary.Missing, ordinary.FreezeMS, ordinary.Slot = b.Standby.Missing, 0, b.Standby.Slot
		without.Backups[i].Standby = ordinary
	}
	if without == nil {
		return
	}
	ordinaryCopy := func(actions []Action) string {
		for _, a := range actions {
			if c, begins := a.Command.(fsm.BeginStandby); begins && !c.ForCheckpoint {
				return c.Key
			}
		}
		return ""
	}
	got, want := ordinaryCopy(actions), ordinaryCopy(planStandby(without, m.now))
	if (got == "") != (want == "") {
		m.fail(promiseSchedule, "an ordinary copy begins of %q, and without checkpoints of %q", got, want)
	} else if got != "" {
		m.stats.checks[promiseSchedule]++
	}
}

// checkCopyIsDue checks that the copy for a checkpoint counts as an ordinary one only if that is needed anyway.
func (m *clusterModel) checkCopyIsDue(c fsm.BeginStandby) {
	if _, _, awaited := m.s.AwaitingCheckpoint(c.Key); !awaited {
		return
	}
	group, _ := m.s.StandbyGroup(c.Key)
	for _, key := range group {
		b, _ := m.s.BackupRecord(key)
		r, _ := m.s.Volume(key)
		_, volume, declared := m.s.BackupOwner(key)
		if !declared {
			volume.Backup = &appspec.Backup{}
		}
		outdated := b.Standby.Node != c.To || b.Standby.Missing || b.Standby.Epoch != r.Epoch
		due := m.now >= m.rollbacks.ordinary[key].At+volume.Backup.Interval().Milliseconds()
		if outdated || due || b.Requested || b.CopyFailure.Count > 0 {
			return
		}
	}
	m.fail(promiseSchedule, "a checkpoint begins an ordinary copy of %s, which is not due", c.Key)
}

// checkUploadIsDue checks that one ordinary backup is stored for each ordinary copy, also after a checkpoint has
// replaced that. It applies to nodes that know of the latest copy and backup.
func (m *clusterModel) checkUploadIsDue(b fsm.BackupRecord, uploads bool) {
	current, _ := m.s.BackupRecord(b.Key)
	if _, _, declared := m.s.BackupOwner(b.Key); !declared && !uploads { // it is copied only for checkpoints
		return
	}
	ordinary := m.rollbacks.ordinary[b.Key]
	if current.Standby != b.Standby || current.History.Newest != b.History.Newest || ordinary.ID == b.Standby.ID {
		return
	}
	if m.stats.paths["upload decided after a checkpoint"]++; uploads != (ordinary.ID > b.History.Newest.Copy) {
		m.fail(promiseSchedule, "upload of %s = %t, with ordinary copy %d and a backup of copy %d",
			b.Key, uploads, ordinary.ID, b.History.Newest.Copy)
	}
}

// awaitRollback is called when the faults have ended.
func (m *clusterModel) awaitRollback() {
	for end := m.now + rollbackLimit.Milliseconds(); m.s.History(modelProject).Rollback.Phase != ""; {
		if m.now > end {
			m.fail(promiseRollback, "it is still %s", m.s.History(modelProject).Rollback.Phase)
		}
		m.recoverStoppedNodes()
		m.wait(10*time.Second, 0)
	}
}
