package worker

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
	reason      string
	first, last time.Time // when an attempt failed
}

// record takes the result of an attempt to stop or kill a container.
func (f *failingStops) record(ctx context.Context, id string, err error) {
	if errors.Is(ctx.Err(), context.Canceled) {
		return
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if err == nil {
		delete(f.byID, id)
		return
	}

	if f.byID == nil {
		f.byID = map[string]failingStop{}
	}
	stop, hasFailed := f.byID[id]
	if !hasFailed {
		stop.first = time.Now()
	}

	stop.reason = err.Error()
	stop.last = time.Now()
	f.byID[id] = stop
}

// forgetEnded keeps the containers that still run.
func (f *failingStops) forgetEnded(list []Container) {
	f.mu.Lock()
	defer f.mu.Unlock()

	maps.DeleteFunc(f.byID, func(id string, _ failingStop) bool {
		return !slices.ContainsFunc(list, func(c Container) bool { return c.ID == id && !hasExited(c) })
	})
}

// FailingStop returns why this node keeps failing to end a container, and since when. The reason is empty if it
// does not.
func (w *Worker) FailingStop() (reason string, since time.Time) {
	f := &w.failingStops
	f.mu.Lock()
	defer f.mu.Unlock()

	for _, stop := range f.byID {
		hasLasted := stop.last.Sub(stop.first) >= failingStopLimit
		if hasLasted && (reason == "" || stop.first.Before(since)) {
			reason, since = stop.reason, stop.first
		}
	}
	return reason, since
}
