package runner

import (
	"cmp"
	"strconv"
	"time"

	"orch/fsm"
)

// exitEventWindow is how long a die event overrides a container listing. Docker sends the event
// first, then frees the network and mounts (0.1 to 0.3 s), and only then lists the container as
// exited.
const exitEventWindow = time.Second

// exitEventRetention is how long the exit of a container that is no longer listed is remembered.
// The exit is reported once its replacement has started, or has failed to.
const exitEventRetention = 2 * runTimeout

// killedCode is the exit code after SIGKILL.
const killedCode = 137

// exitEvent is what the engine's events have reported about a container's exit.
type exitEvent struct {
	at    time.Time // zero if it has not exited
	code  int       // -1 if unknown
	oomAt time.Time // of the last kill for lack of memory
}

// outOfMemory reports whether the container has exited from such a kill, and did not survive it.
func (e exitEvent) outOfMemory() bool {
	return !e.at.IsZero() && !e.oomAt.IsZero() && e.at.Sub(e.oomAt) < oomExitWindow
}

// recordEvent records what an event reports before listings show it. Events only speed things up,
// so a lost or old event does no harm.
func (r *Runner) recordEvent(e Event) {
	r.witness.record(e, time.Now())
	r.mu.Lock()
	defer r.mu.Unlock()

	exit := r.exits[e.ID]
	switch e.Kind {
	case "oom":
		exit.oomAt = e.At
	case "die":
		code, err := strconv.Atoi(e.Labels["exitCode"])
		if err != nil {
			code = -1
		}
		exit.at, exit.code = e.At, code
	case "start":
		delete(r.exits, e.ID)
		return
	default:
		return
	}

	r.exits[e.ID] = exit
}

// exitedBefore reports whether the container had exited before the runner killed it. SIGKILL gives
// exit code 137 regardless of the sender, so in that case the time decides.
func (e exitEvent) exitedBefore(killed time.Time) bool {
	if e.at.IsZero() {
		return false
	}
	hasOwnExitCode := e.code >= 0 && e.code != killedCode
	return e.outOfMemory() || hasOwnExitCode || e.at.Before(killed)
}

// causeOfExit returns the code of a container's exit. Engines report a kill as exactly this Reason.
func causeOfExit(c Container) fsm.CauseCode {
	if c.Reason == fsm.ReasonOutOfMemory {
		return fsm.CauseOutOfMemory
	}
	if hasExitCode(c) && c.ExitCode == 0 {
		return fsm.CauseExitZero
	}
	return fsm.CauseOther
}

// applyTo returns c with the exit details from the event.
func (e exitEvent) applyTo(c Container) Container {
	c.State, c.ExitCode = stateDying, e.code
	if e.outOfMemory() {
		c.Reason = fsm.ReasonOutOfMemory
	}
	return c
}

// markDying marks the listed containers that have exited according to events. It keeps the events
// that a listing may still miss and drops the rest.
func (r *Runner) markDying(list []Container, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()

	kept := map[string]exitEvent{}
	for id, exit := range r.exits {
		if !exit.at.IsZero() && now.Sub(exit.at) < exitEventRetention {
			kept[id] = exit
		}
	}

	for i := range list {
		c := &list[i]
		exit, hasEvent := r.exits[c.ID]
		if !hasEvent {
			continue
		}

		survived := !exit.oomAt.IsZero() && cmp.Or(exit.at, now).Sub(exit.oomAt) >= oomExitWindow
		if survived && causeOfExit(*c) == fsm.CauseOutOfMemory {
			c.Reason = "" // Docker keeps it set after any kill
		}

		if exit.at.IsZero() {
			kept[c.ID] = exit // out of memory, but there is no die event yet
			continue
		}

		if isAlive(*c) && now.Sub(exit.at) < exitEventWindow {
			*c = exit.applyTo(*c)
		}
	}

	r.exits = kept
}
