package runner

import (
	"maps"
	"slices"
	"sync"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Many servers exit with code 0 on SIGTERM, so the code alone does not show that a container has
// completed its work. The engine's events do: it reports every signal that it sends, for 'docker
// stop' as for its own shutdown.

const (
	// dieEventWait is how long the event of an exit may arrive after the listing that shows it.
	dieEventWait = 2 * time.Second
	// longestStop is how long a container may take to exit after a signal. An exit that follows a gap
	// in the events more closely may have been caused by a signal within the gap.
	longestStop = time.Minute
)

// exitCause is why a container exited.
type exitCause int

const (
	causeInterrupted exitCause = iota // a restart of the engine, or a reboot
	causeSignaled                     // the engine has sent it a signal, as for 'docker stop'
	causePending                      // its event may still arrive
	causeUnwitnessed                  // no sign of an interruption, but events were missed
	causeItself
)

// completes reports whether such an exit counts as the completion of a spec's container. In doubt,
// a service that runs once or limits its restarts is not run twice. Any other may be a server, and is restarted.
func (c exitCause) completes(spec appspec.Spec) bool {
	if !spec.MayComplete() {
		return false
	}
	return c == causeItself || (c == causeUnwitnessed && !restartsFreely(spec))
}

// restartsFreely reports whether a spec allows any number of restarts of a running container.
func restartsFreely(spec appspec.Spec) bool { return !spec.RunOnce && !spec.LimitsRestarts() }

// exitWitness remembers the events that tell why containers exit.
type exitWitness struct {
	mu         sync.Mutex
	since      time.Time                    // no event has been missed since then
	engineLost time.Time                    // the last time that the engine or the machine was down
	containers map[string]*containerHistory // by ID
}

type containerHistory struct {
	startSeen, signaled bool
	exitedItself        bool
	died                bool
	engineLost          bool      // since its last signal or its exit
	reloads             int       // reload signals whose events have yet to arrive
	diedUnsignaled      bool      // the engine had sent it no signal by then
	listedExited        time.Time // when a listing first showed its exit
	updated             time.Time
}

// history returns the entry of a container. The caller holds ew.mu.
func (ew *exitWitness) history(id string, now time.Time) *containerHistory {
	if ew.containers == nil {
		ew.containers = map[string]*containerHistory{}
	}
	if ew.containers[id] == nil {
		ew.containers[id] = &containerHistory{}
	}
	ew.containers[id].updated = now
	return ew.containers[id]
}

// begin must be called before the first event. booted is when the machine started.
func (ew *exitWitness) begin(now, booted time.Time) {
	ew.mu.Lock()
	defer ew.mu.Unlock()
	ew.since, ew.engineLost = now, booted
}

// forget must be called before a container starts again.
func (ew *exitWitness) forget(id string) {
	ew.mu.Lock()
	defer ew.mu.Unlock()
	delete(ew.containers, id)
}

// expectReload adds to the signals that do not ask a container to stop, and so do not explain a later exit.
func (ew *exitWitness) expectReload(id string, signals int) {
	ew.mu.Lock()
	defer ew.mu.Unlock()
	h := ew.history(id, time.Now())
	h.reloads = max(0, h.reloads+signals)
}

// recordEngineLost records that the engine has been unavailable until now.
func (ew *exitWitness) recordEngineLost(now time.Time) {
	ew.mu.Lock()
	defer ew.mu.Unlock()
	ew.since, ew.engineLost = now, now
	for _, h := range ew.containers {
		h.startSeen, h.engineLost = false, true
		h.reloads = 0
	}
}

func (ew *exitWitness) record(e Event, now time.Time) {
	if e.Kind == "resync" { // the stream of events broke, and has been reopened
		ew.recordEngineLost(now)
		return
	}
	ew.mu.Lock()
	defer ew.mu.Unlock()
	switch e.Kind {
	case "start":
		*ew.history(e.ID, now) = containerHistory{startSeen: true, updated: now}
	case "kill", "stop":
		h := ew.history(e.ID, now)
		if e.Kind == "kill" && h.reloads > 0 {
			h.reloads--
			return
		}
		h.signaled, h.engineLost = true, false
	case "die":
		h := ew.history(e.ID, now)
		h.died, h.exitedItself = true, h.startSeen || now.Sub(ew.since) >= longestStop
		h.diedUnsignaled, h.engineLost = !h.signaled, false
	}
}

// causes returns why each listed container that has exited did so, by ID. It forgets
// the containers that are gone.
func (ew *exitWitness) causes(list []Container, now time.Time) map[string]exitCause {
	ew.mu.Lock()
	defer ew.mu.Unlock()

	causes := map[string]exitCause{}
	for _, c := range list {
		h := ew.history(c.ID, now)
		if !hasExitCode(c) {
			continue
		}

		if h.listedExited.IsZero() {
			h.listedExited = now
		}

		switch {
		case h.signaled && h.engineLost: // the engine stops its containers when it shuts down
			causes[c.ID] = causeInterrupted
		case h.signaled:
			causes[c.ID] = causeSignaled
		case h.exitedItself:
			causes[c.ID] = causeItself
		case !h.died && now.Sub(h.listedExited) < dieEventWait:
			causes[c.ID] = causePending
		case lastStart(c).Before(ew.engineLost):
			causes[c.ID] = causeInterrupted
		default:
			causes[c.ID] = causeUnwitnessed
		}
	}

	maps.DeleteFunc(ew.containers, func(_ string, h *containerHistory) bool {
		return now.Sub(h.updated) > exitEventRetention
	})

	return causes
}

// hintOutOfMemory names both causes, because a higher limit makes the second worse. It must not end with
// fsm.ReasonOutOfMemory, which older nodes take as certain.
const hintOutOfMemory = "possibly out of memory (its own limit, or the whole node)"

// withKillHint explains a SIGKILL that the engine did not send. With cgroup v2, the engine can miss that the
// kernel killed a container for lack of memory (https://github.com/containerd/containerd/issues/8893).
func (ew *exitWitness) withKillHint(c Container) Container {
	if !hasExitCode(c) || c.ExitCode != killedCode || c.Reason != "" {
		return c
	}
	ew.mu.Lock()
	defer ew.mu.Unlock()
	h := ew.history(c.ID, time.Now())
	mayHaveBeenStopped := h.signaled || lastStart(c).Before(ew.engineLost)
	if h.diedUnsignaled || !mayHaveBeenStopped {
		c.Reason = hintOutOfMemory
	}
	return c
}

// hasCompleted reports whether c, the row's current container, is done.
func (in planInput) hasCompleted(c *Container) bool {
	return c != nil && c.ExitCode == 0 && in.causes[c.ID].completes(in.spec)
}

// awaitsCause reports whether the report of an exit depends on an event that may still arrive.
func (in planInput) awaitsCause(c Container) bool {
	matters := in.spec.LimitsRestarts() || (in.spec.MayComplete() && c.ExitCode == 0)
	return matters && in.causes[c.ID] == causePending
}

// hasFailed reports whether the exit of the row's current container counts against a limit on restarts.
func (in planInput) hasFailed(c *Container) bool {
	if c == nil || !in.spec.LimitsRestarts() {
		return false
	}

	cause := in.causes[c.ID]
	mayBeFenced := slices.ContainsFunc(in.spec.Volumes, appspec.Volume.Restores)
	orchMayHaveStopped := mayBeFenced || in.shuttingDown || in.hasOldAddress(*c)
	if cause != causeItself && orchMayHaveStopped {
		return false
	}
	return cause != causeInterrupted
}

// completion returns the report that the row's container is done.
func (in planInput) completion() *fsm.Observe {
	o := in.observation(fsm.Stopped, fsm.CauseOther, "exit code 0")
	o.Completed = true
	return o
}

// failureReason is exitReason for the row's current container. It explains an exit code 0 that does
// not count.
func (in planInput) failureReason(c Container) string {
	if hasExitCode(c) && c.ExitCode == 0 && in.spec.MayComplete() {
		return exitReason(c) + ", but it may have been stopped by a signal or with the container engine"
	}
	return exitReason(c)
}
