package control

import (
	"maps"
	"slices"
	"time"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	modelCheckpointTimeout = 12 * time.Second
	modelAtomicWait        = 40 * time.Second
)

var deployOptions = append([]string{"with-web", "with-setup", "interrupted", "atomic", "impatient", "required",
	"no-checkpoint", "built", "renamed"}, specOptions...)

// modelDeployment is an 'orchctl apply' of several services.
type modelDeployment struct {
	request fsm.DeploymentRequest
	specs   []appspec.Spec             // those that it has yet to change
	after   map[string][]fsm.Migration // by service; see withMigrationRevisions
	// waitsUntil is when it goes on without its checkpoint. It is 0 once the changes have been sent.
	waitsUntil  int64
	interrupted bool // it is killed before its last change
}

// deploy asks for a checkpoint. continueDeployment does the rest.
func (m *clusterModel) deploy(args []string) {
	has := func(option string) bool { return slices.Contains(args, option) }
	d := &modelDeployment{waitsUntil: m.now, interrupted: has("interrupted"),
		request: fsm.DeploymentRequest{ID: m.unique("apply"), Command: fsm.CommandApply, Atomic: has("atomic")}}
	if d.request.Atomic {
		d.request.Wait = appspec.Duration(modelAtomicWait)
		m.request(fsm.LockProject{Project: modelProject, ID: d.request.ID}) // the leader waits until it expires
	}
	d.specs = append(d.specs, m.newSpec(modelProject, args[0], args[1:]))
	for _, service := range []string{"setup", "web"} {
		if has("with-"+service) && service != args[0] {
			d.specs = append(d.specs, m.newSpec(modelProject, service, []string{"single"}))
		}
	}
	if has("with-cron") {
		m.addSharedCode(d)
	}

	modes := map[string]string{}
	for _, r := range m.s.Volumes {
		if has("required") {
			modes[r.Name()] = appspec.CheckpointRequired
		}
	}
	volumes := plan.Checkpoint(m.s, modelProject, modes).Volumes
	if len(volumes) > 0 && !has("no-checkpoint") {
		m.request(fsm.BeginCheckpoint{Project: modelProject, Request: d.request.ID, Volumes: volumes,
			Timeout: appspec.Duration(modelCheckpointTimeout)})
		d.waitsUntil += modelCheckpointTimeout.Milliseconds() + maxProposalDelay
		if has("impatient") { // its changes meet the copy
			d.waitsUntil = m.now + 200
		}
	}
	m.deployment = d
}

// repeatDeployment runs an interrupted apply again.
func (m *clusterModel) repeatDeployment([]string) {
	if d := m.deployment; d != nil && d.waitsUntil == 0 && len(d.specs) > 0 {
		d.request.ID, d.waitsUntil, d.interrupted = m.unique("apply"), m.now, false
	}
}

// continueDeployment is the turn of orchctl in a round.
func (m *clusterModel) continueDeployment() {
	d := m.deployment
	if d == nil {
		return
	}
	h := m.s.History(modelProject)
	rollsBack := d.request.Atomic && !d.interrupted
	if last := h.Latest(); rollsBack && last.Request.ID == d.request.ID && last.Result() == fsm.Failed {
		if to, err := m.s.AtomicTarget(modelProject); err == nil {
			m.request(fsm.RollBackProject{Project: modelProject, To: to.Number, Base: last.Number, Atomic: true})
		}
		m.deployment = nil
	}
	if d.waitsUntil == 0 {
		return
	}
	var own fsm.Checkpoint
	for _, c := range h.Checkpoints {
		if c.Request == d.request.ID {
			own = c
		}
	}
	if m.now < d.waitsUntil && !own.IsCopied() && !own.Canceled {
		return
	}
	var commands []fsm.Command
	for ; len(d.specs) > 1 || len(d.specs) == 1 && (!d.interrupted || len(commands) == 0); d.specs = d.specs[1:] {
		request := d.request
		request.Checkpoint = own.ID // the state must find out whether it is in time
		for _, spec := range d.specs[1:] {
			request.Remaining = append(request.Remaining, spec.Name)
		}
		if put, ok := putCommand(m.s, d.specs[0]); ok {
			put.Deployment = &request
			put.After = d.after[put.Spec.Name]
			commands = append(commands, put)
			if sv, _ := m.s.Service(put.Spec.Name); sv.StartPending && !d.interrupted {
				commands = append(commands, fsm.StopService{Service: sv.Name, IfPending: true})
			}
		}
	}
	d.waitsUntil, m.busy = 0, true
	m.request(commands...)
}

// down removes all services. With the option, it waits for that, and deletes the volumes and the variables.
func (m *clusterModel) down(options []string) {
	request := &fsm.DeploymentRequest{ID: m.unique("down"), Command: fsm.CommandDown}
	for _, sv := range m.s.ProjectServices(modelProject) {
		m.request(fsm.RemoveService{Name: sv.Name, Deployment: request})
	}
	if !slices.Contains(options, "volumes") {
		return
	}
	m.wait(20*time.Second, 0)
	if len(m.s.ProjectServices(modelProject)) > 0 {
		return
	}
	for _, r := range m.s.Volumes {
		if r.Project == modelProject {
			m.request(fsm.RemoveVolume{Key: r.Name()})
		}
	}
	m.request(fsm.DropKeptEnv{Project: modelProject})
}

func (m *clusterModel) rollBackProject([]string) {
	if to, err := m.s.DefaultRollback(modelProject); err == nil {
		m.request(fsm.RollBackProject{Project: modelProject, To: to.Number, Request: m.unique("rollback"),
			Base: m.s.History(modelProject).Latest().Number})
	}
}

// rollBackData returns to the newest or the oldest deployment that has a checkpoint after it, or repeats or
// undoes the latest rollback.
func (m *clusterModel) rollBackData(args []string) {
	h := m.s.History(modelProject)
	last := h.Latest()
	c := fsm.BeginDataRollback{Project: modelProject, Base: last.Number, Volumes: last.Volumes}
	switch args[0] {
	case "repeat":
		c.To = last.To
	case "undo":
		c.To = last.Undo
	default:
		for _, d := range h.Deployments {
			if d.NextCheckpoint != 0 && (c.To == 0 || args[0] == "newest") {
				c.To = d.Number
			}
		}
		to, _ := h.Deployment(c.To)
		source, _ := h.Checkpoint(to.NextCheckpoint)
		c.Volumes = nil
		for _, v := range source.Volumes {
			if c.Volumes == nil || !slices.Contains(args, "one-volume") {
				c.Volumes = append(c.Volumes, v.Key)
			}
		}
	}
	if c.To != 0 {
		m.countInPhase(args[0])
		m.request(c)
	}
}

// countInPhase counts something that has met a rollback with data.
func (m *clusterModel) countInPhase(what string) {
	if phase := m.s.History(modelProject).Rollback.Phase; phase != "" {
		m.stats.paths[what+" while "+string(phase)]++
	}
}

const promiseAtomic = "a failed 'apply --atomic' is rolled back, also without its client"

// modelRelease is what a deployment ran, and on which data. It follows the services and the writes, and takes only
// its number from the project's history.
type modelRelease struct {
	services map[string]releasedService
	applied  []string // they belong to it even if its client has died before it started them
	// versions are those of the volumes when the deployment ended, or a checkpoint was first asked for.
	versions   map[string]int
	dataClosed bool
}

type releasedService struct {
	spec     appspec.Spec
	revision uint64
	removed  bool // a service of that name is another one
}

// followReleases runs after each command that has changed the state, and after followData.
func (m *clusterModel) followReleases(c fsm.Command, before *fsm.State) {
	h := m.s.History(modelProject)
	number := h.Current().Number
	if number == 0 {
		return
	}
	begins := m.releases[number] == nil
	if begins {
		m.releases[number] = &modelRelease{services: map[string]releasedService{}}
		if undo := m.releases[h.Latest().Undo]; undo != nil { // an undo returns to what ran until now
			maps.DeleteFunc(undo.services, func(name string, _ releasedService) bool { return !m.hasService(name) })
		}
	}
	m.followEarlierReleases(c, before)
	current := m.releases[number]
	for _, sv := range m.s.ProjectServices(modelProject) {
		if put, _ := c.(fsm.PutService); put.Spec.Name == sv.Name && put.Restart == "" {
			current.applied = append(current.applied, sv.Name)
		}
		isApplied := slices.Contains(current.applied, sv.Name) && h.Current().To == 0
		_, listed := current.services[sv.Name]
		isDue := isApplied || m.returnsWithData(sv.Name)
		joins := begins || isDue || !sv.Stopped
		isLeftOut := m.hasRestoredData() && sv.Stopped && !isDue
		switch {
		case sv.Removing && h.Latest().IsRemoval():
		case sv.Removing, sv.StartPending && !isDue, isLeftOut:
			delete(current.services, sv.Name)
		case listed || joins:
			current.services[sv.Name] = releasedService{spec: sv.Spec, revision: sv.Newest().Number}
		}
	}
	if !current.dataClosed {
		current.versions = maps.Clone(m.data.expected)
		current.dataClosed = c.Kind() == fsm.KindBeginCheckpoint
	}
	if h.Latest().RollbackType() == fsm.RollbackAfterFailure && before.History(modelProject).Latest().To == 0 {
		m.checkAtomicRollback(c, h.Latest(), before)
	}
}

// returnsWithData reports whether a rollback has restored all its data, and its target has a service. That service
// belongs to the rollback even if an undo comes before its start.
func (m *clusterModel) returnsWithData(name string) bool {
	if !m.hasRestoredData() {
		return false
	}
	s, had := m.releases[m.s.History(modelProject).Latest().To].services[name]
	return had && !s.removed
}

// hasRestoredData reports whether a rollback has restored all its data, and is starting the services.
func (m *clusterModel) hasRestoredData() bool {
	h := m.s.History(modelProject)
	return h.Rollback.Phase == fsm.RollbackStarting && !h.Latest().EndedEarly()
}

func (m *clusterModel) hasService(name string) bool {
	sv, exists := m.s.Service(name)
	return exists && !sv.Removing
}

// followEarlierReleases notes the services that are gone, and the revisions that have failed only after their
// deployment. It forgets the data that something other than a rollback has replaced.
func (m *clusterModel) followEarlierReleases(c fsm.Command, before *fsm.State) {
	rollback, _ := c.(fsm.RollBack)
	for _, was := range before.ProjectServices(modelProject) {
		is, exists := m.s.Service(was.Name)
		if exists && !rollback.Failed {
			continue
		}
		for _, release := range m.releases {
			s, had := release.services[was.Name]
			switch {
			case !had || s.removed:
				continue
			case !exists:
				s.removed = true
			case s.revision == was.Newest().Number:
				s.spec, s.revision = is.Spec, is.Newest().Number
			}
			release.services[was.Name] = s
		}
	}
	for _, old := range before.Volumes {
		r, _ := m.s.Volume(old.Key)
		rolledBack := slices.Contains(before.History(modelProject).Rollback.Pending, old.Key) &&
			!slices.Contains(m.s.History(modelProject).Rollback.Pending, old.Key)
		if r.Epoch == old.Epoch || c.Kind() == fsm.KindFinishMove || rolledBack {
			continue
		}
		for _, release := range m.releases {
			delete(release.versions, old.Key)
		}
	}
}

// checkAtomicRollback allows a service to keep an image that has run on its volume.
func (m *clusterModel) checkAtomicRollback(c fsm.Command, d fsm.Deployment, before *fsm.State) {
	m.stats.checks[promiseAtomic]++
	switch {
	case c.Kind() != fsm.KindFinishAtomic:
	case len(d.Request.Remaining) > 0:
		m.stats.paths["leader undoes half an apply"]++
	default:
		m.stats.paths["leader undoes a failed apply"]++
	}
	for _, sv := range m.s.ProjectServices(modelProject) {
		was, _ := before.Service(sv.Name)
		mayHaveUpgraded := len(was.Spec.Volumes) > 0 && !isBadImage(was.Spec.Image)
		if problem := m.releases[d.To].difference(sv); problem != "" && !mayHaveUpgraded {
			m.fail(promiseAtomic, "after the rollback to deployment %d, %s", d.To, problem)
		}
	}
}

// difference says how a service differs from the release, or returns "".
func (r *modelRelease) difference(sv fsm.Service) string {
	want, had := r.services[sv.Name]
	switch {
	case sv.Removing:
	case !had || want.removed:
		if !sv.Stopped {
			return sv.Name + " is not stopped"
		}
	case sv.Spec.Image != want.spec.Image:
		return sv.Name + " has image " + sv.Spec.Image + ", want " + want.spec.Image
	case !slices.EqualFunc(sv.Spec.Volumes, want.spec.Volumes,
		func(a, b appspec.Volume) bool { return a.Name == b.Name }):
		return sv.Name + " mounts other volumes"
	case sv.StartPending:
		return sv.Name + " stays stopped"
	}
	return ""
}

// checkAtomicEnded is called in a quiet cluster. A rollback that was refused has left a reason.
func (m *clusterModel) checkAtomicEnded() {
	last := m.s.History(modelProject).Latest()
	if _, err := m.s.AtomicTarget(modelProject); err != nil || last.To != 0 || last.Reason != "" {
		return
	}
	if len(last.Request.Remaining) > 0 || (last.Result() == fsm.Failed && m.promises.atomicEnded != last.Number) {
		m.fail(promiseAtomic, "deployment %d stays %s", last.Number, last.Result())
	}
}
