package worker

import (
	"strconv"
	"time"
)

// exitEventWindow is how long the word of an event stands against a listing. Docker
// tells of a death first, then frees network and mounts (0.1 to 0.3 s), and only
// then do its listings show it.
const exitEventWindow = time.Second

// exitEventRetention is how long it is known how a container ended that is listed no more: its
// successor has started by then.
const exitEventRetention = 10 * time.Second

// killedCode is how a container ends by SIGKILL.
const killedCode = 137

// exitEvent is what events said of a container's end.
type exitEvent struct {
	at   time.Time // zero: it has not died
	code int       // -1: unknown
	oom  bool
}

// recordEvent takes from an event what a listing does not show yet. Events only make
// things known sooner: one that is lost, or old, changes nothing.
func (w *Worker) recordEvent(e Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.exits[e.ID]
	switch e.Kind {
	case "oom":
		d.oom = true
	case "die":
		code, err := strconv.Atoi(e.Labels["exitCode"])
		if err != nil {
			code = -1
		}
		d.at, d.code = e.At, code
	case "start":
		delete(w.exits, e.ID)
		return
	default:
		return
	}
	w.exits[e.ID] = d
}

// exitedBefore says whether a container had ended before it was killed here. SIGKILL gives 137
// whoever sends it, so that then the time decides.
func (d exitEvent) exitedBefore(killed time.Time) bool {
	return !d.at.IsZero() && (d.oom || d.code >= 0 && d.code != killedCode || d.at.Before(killed))
}

// applyTo is c with what events said of its end.
func (d exitEvent) applyTo(c Container) Container {
	c.State, c.ExitCode = stateDying, d.code
	if d.oom {
		c.Reason = "out of memory"
	}
	return c
}

// markDying marks the containers of a listing that have died since. What a listing
// may still miss is kept for the window, the rest is forgotten.
func (w *Worker) markDying(list []Container, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	kept := map[string]exitEvent{}
	for id, d := range w.exits {
		if !d.at.IsZero() && now.Sub(d.at) < exitEventRetention {
			kept[id] = d
		}
	}
	for i := range list {
		c := &list[i]
		d, hasEvent := w.exits[c.ID]
		if !hasEvent || !c.alive() {
			continue
		}
		if d.at.IsZero() {
			kept[c.ID] = d // out of memory, and alive so far
			continue
		}
		if now.Sub(d.at) < exitEventWindow {
			*c = d.applyTo(*c)
		}
	}
	w.exits = kept
}
