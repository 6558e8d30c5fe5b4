package worker

import (
	"fmt"
	"time"

	"orch/fsm"
)

// actionVerb is what an action is for, in logs and metrics.
type actionVerb string

const (
	verbNone   actionVerb = ""       // nothing to do
	verbReport actionVerb = "report" // tell the leader what is there
	verbStart  actionVerb = "start"  // run the row's container, in place of older ones
	verbStop   actionVerb = "stop"   // end the row's container as ordered
	verbReap   actionVerb = "reap"   // end what no row stands for
)

// rowAction is what one row needs. Its parts are done in this order; only where the
// verb is report does the report come first, since it then says what is there
// whatever becomes of the rest.
type rowAction struct {
	verb         actionVerb
	reason       string
	kill         []Container // at once, before a run: they may hold its port or name
	stop         []Container // with grace
	run          bool
	localRestart bool // the run is of a generation that has ended, without a leader
	report       *fsm.Observe
	sweep        []Container // ended already: only their remains go
	recheckAt    time.Time   // look again then; zero is the next pass
}

// planInput is all that a plan is made from.
type planInput struct {
	row         *fsm.Container // nil: no row of this node
	present     []Container    // this node's containers of that number
	state       rowState
	neededPorts map[int]bool  // ports of this node's rows
	blocked     bool          // another container of ours still holds the row's port
	firstPass   bool          // this process has not reconciled yet
	leaderless  bool          // nobody leads, and has not for a while
	orphanDelay time.Duration // how long an orphan is left alone
	now         time.Time
}

// planAction says what a row needs. It is a pure function.
func planAction(in planInput) rowAction {
	if in.row == nil {
		return planOrphans(in)
	}
	if in.row.Desired == fsm.Stopped {
		return planStop(in)
	}
	return planRow(in)
}

// planOrphans ends containers without a row: at once where they are in the way or
// have ended; at the start, when the view is caught up, without the patience.
func planOrphans(in planInput) rowAction {
	a := rowAction{verb: verbReap, reason: "no row of this node stands for it"}
	due := in.state.orphanSince.Add(in.orphanDelay)
	for _, c := range in.present {
		switch {
		case !c.alive():
			a.sweep = append(a.sweep, c)
		case in.neededPorts[c.HostPort]:
			a.kill = append(a.kill, c)
			a.reason = fmt.Sprintf("it holds port %d, which is a row's of this node", c.HostPort)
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

// splitContainers splits a row's containers: the one of this very version, and the others,
// ended or not. One that somebody is removing may still hold its port.
func (in planInput) splitContainers() (current *Container, living, ended []Container) {
	for _, c := range in.present {
		switch {
		case current == nil && versionOf(c) == versionOfRow(in.row):
			current = &c
		case c.alive() || c.State == stateRemoving:
			living = append(living, c)
		default:
			ended = append(ended, c)
		}
	}
	return current, living, ended
}

func planStop(in planInput) rowAction {
	current, living, ended := in.splitContainers()
	a := rowAction{verb: verbStop, reason: "as ordered", kill: living, sweep: ended}
	switch {
	case current == nil:
	case current.State == statePaused || !current.alive():
		a.kill = append(a.kill, *current)
	default:
		a.stop = []Container{*current}
	}
	why := in.state.exitReason
	if why == "" {
		why = "stopped as ordered"
	}
	if in.row.Observed != fsm.Stopped {
		a.report = in.observation(fsm.Stopped, why)
	}
	return a.dropIfIdle(in)
}

func planRow(in planInput) rowAction {
	r, m := in.row, in.state
	current, living, ended := in.splitContainers()
	a := rowAction{verb: verbReap, reason: "an older generation", kill: living, sweep: ended}
	if current != nil && current.State == stateCreated && beforeRunning(r.Observed) {
		// Left by a daemon that ended between its creation and its start.
		a.kill, current = append(a.kill, *current), nil
	}
	switch {
	case current == nil:
		a = planMissing(in, a)
	case current.hasExited() && in.restartsLocally():
		a.kill = append(a.kill, *current)
		a = a.asLocalRestart(in)
	case current.hasExited() && r.Observed != fsm.Stopped:
		a.verb, a.report = verbReport, in.observation(fsm.Stopped, exitReason(*current))
	case current.hasExited():
		// Reported. It stays for its logs until the next generation.
	case r.Observed == fsm.Stopped || m.exitReason != "":
		a.kill = append(a.kill, *current)
		a.reason = "this generation was reported as stopped; the next one is the leader's"
	case r.Observed != fsm.Running || r.LocalAddr != current.Addr && current.State == stateRunning:
		a.verb, a.report = verbReport, in.observation(fsm.Running, "")
		a.report.LocalAddr = current.Addr
	}
	return a.dropIfIdle(in)
}

// planMissing: there is no container of this version.
func planMissing(in planInput, a rowAction) rowAction {
	r, m := in.row, in.state
	why := ""
	switch {
	case r.Observed == fsm.Stopped:
		return a
	case m.exitReason == "" && in.restartsLocally():
		return a.asLocalRestart(in)
	case m.exitReason != "":
		why = m.exitReason
	case r.Observed == fsm.Running || m.started:
		why = "removed from outside"
	case r.Desired == fsm.Draining:
		why = "it was to be drained before it was started"
	}
	switch {
	case why != "":
		a.verb, a.report = verbReport, in.observation(fsm.Stopped, why)
	case m.portTakenReason != "" && !r.PortTaken:
		a.verb, a.report = verbReport, in.observation(r.Observed, m.portTakenReason)
		a.report.PortTaken = true
	case m.portTakenReason != "" && in.now.Before(m.portRetryAt):
		a.recheckAt = m.portRetryAt
	case in.blocked:
		// Its holder is being ended; the end of that wakes the next pass.
	default:
		a = a.asStart(in)
	}
	return a
}

// restartsLocally says whether a row that was well is this node's to start again: no leader will.
func (in planInput) restartsLocally() bool {
	return in.leaderless && in.row.Desired == fsm.Running && in.row.Observed == fsm.Running
}

// asLocalRestart turns a into a start of the generation that has ended, when it is time.
func (a rowAction) asLocalRestart(in planInput) rowAction {
	if in.now.Before(in.state.localRestartAt) || in.blocked {
		return rowAction{recheckAt: in.state.localRestartAt}
	}
	a.verb, a.reason, a.run, a.localRestart = verbStart, "it has ended, and no leader is there to heal it", true, true
	return a
}

// asStart turns a into a start.
func (a rowAction) asStart(in planInput) rowAction {
	a.verb, a.reason, a.run = verbStart, fmt.Sprintf("generation %d takes its place", in.row.Generation), true
	return a
}

// dropIfIdle drops a report that was accepted a moment ago, and an action without
// work.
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

func (in planInput) observation(p fsm.Phase, reason string) *fsm.Observe {
	r := in.row
	return &fsm.Observe{Node: r.Node, Service: r.Service, Number: r.Number, Generation: r.Generation, Created: r.Created, Phase: p, Reason: truncateReason(reason)}
}

// leaderReasonReserve is the room of a reason that is left for what the leader adds, in bytes.
const leaderReasonReserve = 40

func truncateReason(reason string) string { return fsm.Brief(reason, leaderReasonReserve) }

func beforeRunning(p fsm.Phase) bool { return p == fsm.Pending || p == fsm.Starting }

// hasExited: its process has ended, whether or not what it held is free.
func (c Container) hasExited() bool { return !c.alive() || c.State == stateDying }

// exitReason says in one line how a container ended.
func exitReason(c Container) string {
	what := fmt.Sprintf("exit code %d", c.ExitCode)
	switch {
	case c.State == stateRemoving:
		what = "removed from outside"
	case c.State == stateCreated:
		what = "it was never started"
	case c.ExitCode < 0:
		what = "it ended"
	}
	if c.Reason != "" {
		what += ": " + c.Reason
	}
	return what
}
