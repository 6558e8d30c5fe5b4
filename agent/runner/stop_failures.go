package runner

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

// failingStopLimit is how long stopping a container must keep failing before that is reported.
const failingStopLimit = 15 * time.Second

// failingStops notices an engine that lists its containers but cannot end one, as when containerd hangs.
type failingStops struct {
	mu   sync.Mutex
	byID map[string]failingStop
}

type failingStop struct {
	name, reason string
	first, last  time.Time // when an attempt failed
}

// record takes the result of an attempt to stop or kill a container.
func (f *failingStops) record(ctx context.Context, c Container, err error) {
	if errors.Is(ctx.Err(), context.Canceled) {
		return
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if err == nil {
		delete(f.byID, c.ID)
		return
	}

	if f.byID == nil {
		f.byID = map[string]failingStop{}
	}
	stop, hasFailed := f.byID[c.ID]
	if !hasFailed {
		stop.first = time.Now()
	}

	stop.name = c.Name
	stop.reason = err.Error()
	stop.last = time.Now()
	f.byID[c.ID] = stop
}

// forgetEnded keeps the containers that still run.
func (f *failingStops) forgetEnded(list []Container) {
	f.mu.Lock()
	defer f.mu.Unlock()

	maps.DeleteFunc(f.byID, func(id string, _ failingStop) bool {
		return !slices.ContainsFunc(list, func(c Container) bool { return c.ID == id && !hasExited(c) })
	})
}

// FailingStop returns the name of a container that this node keeps failing to end, or "".
func (r *Runner) FailingStop() (name, reason string, since time.Time) {
	f := &r.failingStops
	f.mu.Lock()
	defer f.mu.Unlock()

	for _, stop := range f.byID {
		hasLasted := stop.last.Sub(stop.first) >= failingStopLimit
		if hasLasted && (name == "" || stop.first.Before(since)) {
			name, reason = stop.name, stop.reason
			since = stop.first
		}
	}
	return name, reason, since
}
