package control

import (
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
	specs   []appspec.Spec // those that it has yet to change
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
