package runner

import (
	"cmp"
	"fmt"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// actionVerb is the purpose of an action, as it appears in logs and metrics.
type actionVerb string

const (
	verbNone   actionVerb = ""       // nothing to do
	verbReport actionVerb = "report" // report the container's state to the leader
	verbStart  actionVerb = "start"  // run the row's container, replacing older ones
	verbStop   actionVerb = "stop"   // stop the row's container as requested
	verbReap   actionVerb = "reap"   // remove containers that have no row
)

// rowAction is the work that one row needs. Its steps run in field order, except that for
// verbReport the report comes first, because it is true whether or not the rest succeeds.
type rowAction struct {
	verb         actionVerb
	reason       string
	kill         []Container // killed before a run, because they may hold its port or name
	stop         []Container // stopped gracefully
	run          bool
	localRestart bool // the run restarts an exited generation without a leader
	report       *fsm.Observe
	sweep        []Container // already exited, and only need removing
	recheckAt    time.Time   // zero means at the next regular pass

	// restartable is not removed when it is killed or stopped, and a run starts it again.
	restartable *restartable
}

// planInput is everything that planAction depends on.
type planInput struct {
	row          *fsm.Container // nil if this node has no such row
	present      []Container    // this node's containers with that number
	state        rowState
	neededPorts  map[int]bool  // ports of this node's rows
	blocked      bool          // another of our containers still holds the row's port, or a lease is missing
	firstPass    bool          // this process has not finished reconciling yet
	leaderless   bool          // there has been no leader for a while
	shuttingDown bool          // the machine is; see StopWorkers
	orphanDelay  time.Duration // how long an orphan keeps running
	hostIP       string        // see registeredHostIP
	level        int           // of the state
	now          time.Time

	spec   appspec.Spec         // of the row's build
	causes map[string]exitCause // of the containers that have exited, by ID

	restartable *restartable // the one of present that may start again, or nil
}

// planAction returns the action that a row needs. It is a pure function.
func planAction(in planInput) rowAction {
	if in.row == nil {
		return planOrphans(in).sparing(in)
	}
	if in.row.Desired == fsm.Stopped {
		return planStop(in).sparing(in)
	}
	return planRow(in).sparing(in)
}

// planOrphans removes containers that have no row. Those that have exited or hold a needed port are
// removed immediately. The others are stopped after orphanDelay, or without delay at startup, when
// the view is known to be current.
func planOrphans(in planInput) rowAction {
	a := rowAction{verb: verbReap, reason: "not assigned to this node"}
	due := in.state.orphanSince.Add(in.orphanDelay)
	for _, c := range in.present {
		switch {
		case !isAlive(c):
			a.sweep = append(a.sweep, c)
		case in.neededPorts[c.HostPort]:
			a.kill = append(a.kill, c)
			a.reason = fmt.Sprintf("it holds port %d, which another container on this node needs", c.HostPort)
		case in.firstPass || !in.now.Before(due):
			a.stop = append(a.stop, c)
		default:
			a.recheckAt = due
		}
	}

	if len(a.kill)+len(a.stop)+len(a.sweep) == 0 {
		a.verb = verbNone
	}

	return a
}

// splitContainers splits a row's containers into the current version and the others, live or
// exited. A container that is being removed counts as live, because it may still hold its port.
func (in planInput) splitContainers() (current *Container, live, exited []Container) {
	for _, c := range in.present {
		switch {
		case current == nil && versionOf(c) == versionOfRow(in.row):
			current = &c
		case isAlive(c) || c.State == stateRemoving:
			live = append(live, c)
		default:
			exited = append(exited, c)
		}
	}
	return current, live, exited
}

func planStop(in planInput) rowAction {
	current, live, exited := in.splitContainers()
	if in.hasCompleted(current) && in.row.Observed != fsm.Stopped { // just before the request to stop it
		return rowAction{verb: verbReport, report: in.completion()}.dropIfIdle(in)
	}
	a := rowAction{verb: verbStop, reason: "stop requested", kill: live, sweep: exited}
	switch {
	case current == nil:
	case current.State == statePaused || !isAlive(*current):
		a.kill = append(a.kill, *current)
	default:
		a.stop = []Container{*current}
	}
	code, reason := cmp.Or(in.state.exitReasonCode, fsm.CauseRequested), cmp.Or(in.state.exitReason, "stopped as requested")
	if in.row.Observed != fsm.Stopped {
		a.report = in.observation(fsm.Stopped, code, reason)
	}
	return a.dropIfIdle(in)
}

func planRow(in planInput) rowAction {
	r, state := in.row, in.state
	current, live, exited := in.splitContainers()
	a := rowAction{verb: verbReap, reason: "outdated generation", kill: live, sweep: exited}
	if current != nil && current.State == stateCreated && beforeRunning(r.Observed) {
		// A daemon exited between creating and starting it.
		a.kill, current = append(a.kill, *current), nil
	}

	switch {
	case current == nil:
		a = planMissing(in, a)
	case in.awaitsCause(*current):
		a.recheckAt = in.now.Add(dieEventWait)
	case in.hasCompleted(current) && r.Observed != fsm.Stopped:
		a.verb, a.report = verbReport, in.completion()
	case hasExited(*current) && in.restartsLocally() && !in.hasFailed(current): // a retry is counted in the state
		a.kill = append(a.kill, *current)
		a = a.asLocalRestart(in)
	case hasExited(*current) && r.Observed != fsm.Stopped:
		a.verb, a.report = verbReport, in.observation(fsm.Stopped, causeOfExit(*current), in.failureReason(*current))
		a.report.Failed = in.hasFailed(current)
	case hasExited(*current):
		// Already reported. It is kept for its logs until the next generation.
	case r.Observed == fsm.Stopped || state.exitReason != "":
		a.kill = append(a.kill, *current)
		a.reason = "this generation was reported as stopped; waiting for the leader to start the next one"
	case in.isOnOldAddress(*current):
		a.verb, a.stop = verbStop, []Container{*current}
		a.reason = fmt.Sprintf("its node has moved from %s to %s", current.HostIP, in.hostIP)
		a.report = in.observation(fsm.Stopped, fsm.CauseNodeFault, a.reason)
	case r.Observed != fsm.Running || hasNewAddress(*current, r.LocalAddr):
		a.verb, a.report = verbReport, in.observation(fsm.Running, "", "")
		a.report.LocalAddr = current.Addr
	}

	return a.dropIfIdle(in)
}

// planMissing handles a row that has no container of its current version.
func planMissing(in planInput, a rowAction) rowAction {
	r, state := in.row, in.state
	code, reason := fsm.CauseOther, ""
	switch {
	case r.Observed == fsm.Stopped:
		return a
	case state.exitReason == "" && in.restartsLocally():
		return a.asLocalRestart(in)
	case state.exitReason != "":
		code, reason = state.exitReasonCode, state.exitReason
	case r.Observed == fsm.Running || state.started:
		reason = "removed externally"
	case r.Desired == fsm.Draining:
		reason = "drained before it was started"
	}

	switch {
	case reason != "":
		a.verb, a.report = verbReport, in.observation(fsm.Stopped, code, reason)
	case state.portTakenReason != "" && !r.PortTaken:
		a.verb, a.report = verbReport, in.observation(r.Observed, fsm.CauseOther, state.portTakenReason)
		a.report.PortTaken = true
	case state.portTakenReason != "" && in.now.Before(state.portRetryAt):
		a.recheckAt = state.portRetryAt
	case in.blocked:
		// The blocking container is being stopped, and its exit triggers the next pass.
	default:
		a = a.asStart(in)
	}

	return a
}

// restartsLocally reports whether this node must restart a previously running row itself, because
// there is no leader to do it.
func (in planInput) restartsLocally() bool {
	return in.leaderless && !in.spec.RunOnce && in.row.Desired == fsm.Running && in.row.Observed == fsm.Running
}

// asLocalRestart turns a into a restart of the exited generation, once the backoff has expired.
func (a rowAction) asLocalRestart(in planInput) rowAction {
	if in.now.Before(in.state.localRestartAt) || in.blocked {
		return rowAction{recheckAt: in.state.localRestartAt}
	}
	a.verb = verbStart
	a.reason = "it has exited and there is no leader to restart it"
	a.run = true
	a.localRestart = true
	return a
}

// asStart turns a into a start.
func (a rowAction) asStart(in planInput) rowAction {
	a.verb = verbStart
	a.reason = fmt.Sprintf("replaced by generation %d", in.row.Generation)
	a.run = true
	return a
}

// dropIfIdle drops a report that was accepted recently, and turns an action with no work left into
// verbNone.
func (a rowAction) dropIfIdle(in planInput) rowAction {
	if a.report != nil && *a.report == in.state.sent {
		if until := in.state.sentAt.Add(reportResendDelay); in.now.Before(until) {
			a.report, a.recheckAt = nil, until
		}
	}
	if len(a.kill)+len(a.stop)+len(a.sweep) == 0 && !a.run && a.report == nil {
		a.verb = verbNone
	}
	return a
}

func (in planInput) observation(p fsm.Phase, code fsm.CauseCode, reason string) *fsm.Observe {
	r := in.row
	return &fsm.Observe{Node: r.Node, Service: r.Service, Number: r.Number, Generation: r.Generation,
		Created: r.Created, Phase: p, Reason: truncateReason(in.level, reason), Code: code}
}

// leaderReasonReserve is how many bytes of a reason are left for the leader to append to.
const leaderReasonReserve = 40

func truncateReason(level int, reason string) string {
	return (&fsm.State{Level: level}).ShortenReason(reason, leaderReasonReserve)
}

func beforeRunning(p fsm.Phase) bool { return p == fsm.Pending || p == fsm.Starting }

// hasExited reports whether the container's process has exited, even if its resources are not free
// yet.
func hasExited(c Container) bool { return !isAlive(c) || c.State == stateDying }

// hasNewAddress reports whether a container runs at another address than the one that was reported.
func hasNewAddress(c Container, reported string) bool {
	return c.State == stateRunning && c.Addr != reported
}

// hasExitCode is like hasExited, but false for a container that is only created, being removed or dead.
func hasExitCode(c Container) bool { return c.State == stateExited || c.State == stateDying }

// exitReason describes in one line how a container exited.
func exitReason(c Container) string {
	reason := fmt.Sprintf("exit code %d", c.ExitCode)
	switch {
	case c.State == stateRemoving:
		reason = "removed externally"
	case c.State == stateCreated:
		reason = "never started"
	case c.ExitCode < 0:
		reason = "exited"
	}
	if c.Reason != "" {
		reason += ": " + c.Reason
	}
	return reason
}
