package worker

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"orch/fsm"
)

// A row that is healthy has a spare: the container of its next generation, created and not
// started. It has no process, no port and no address, and a repair need not wait for its creation.
// Nothing depends on it.

const (
	// spareSuffix ends the name of a spare. The name without it stays free, for the next generation
	// may be made by another node with the same engine.
	spareSuffix = "-spare"
	// spareAfter is how long a row is healthy before it gets one: a roll-out has the engine first.
	spareAfter = 10 * time.Second
	// spareRetry is the wait where one could not be made, or was removed from outside.
	spareRetry = time.Minute
	// spareTimeout bounds its creation, for which a node that ends waits: else it would be left behind.
	spareTimeout = 3 * time.Second
)

// spareTracker is what the worker remembers of them; but for busy it is of passes alone.
type spareTracker struct {
	busy atomic.Bool // one is made or removed
	due  map[string]spareDue
}

// spareDue says when a spare is made, unless it was tried and is there.
type spareDue struct {
	at    time.Time
	tried bool
}

func (c Container) isSpare() bool { return strings.HasSuffix(c.Name, spareSuffix) }

// withoutSpares parts a listing.
func withoutSpares(list []Container) (others, spares []Container) {
	for _, c := range list {
		if c.isSpare() {
			spares = append(spares, c)
		} else {
			others = append(others, c)
		}
	}
	return others, spares
}

// reconcileSpares removes one that no row will need, or makes one while nothing else is under way; w.mu
// is held.
func (w *Worker) reconcileSpares(ctx context.Context, t passSnapshot, existing []Container) {
	if w.cfg.Spare == nil || w.spares.busy.Load() {
		return
	}
	wanted := map[string]fsm.Container{}
	for _, row := range t.rows {
		if !beforeRunning(row.Observed) { // else it is about to take its spare
			row.Generation++
		}
		if row.Desired == fsm.Running {
			wanted[Name(w.cfg.ClusterID(), row)+spareSuffix] = row
		}
	}
	if name := w.spares.findUnneeded(wanted, existing); name != "" {
		delete(w.spares.due, name)
		// By its name: its ID may be that of a row's container by now.
		w.runSpareOp(name, func() error { return w.kill(ctx, Container{ID: name, Name: name}) })
		return
	}
	for name, row := range wanted {
		due, known := w.spares.due[name]
		switch {
		case !row.Status:
		case !known:
			w.spares.due[name] = spareDue{at: t.now.Add(spareAfter)}
		case w.running > 0 || t.now.Before(due.at):
		case !due.tried || !slices.ContainsFunc(existing, func(c Container) bool { return c.Name == name }):
			w.spares.due[name] = spareDue{t.now.Add(spareRetry), true}
			sv, _ := t.view.Service(row.Service)
			w.runSpareOp(name, func() error { return w.createSpare(ctx, name, row, sv.Made(row)) })
			return
		}
	}
}

// findUnneeded names one that is not wanted, or was started by somebody. The engine is also told to
// let go of those that are gone.
func (s *spareTracker) findUnneeded(wanted map[string]fsm.Container, existing []Container) string {
	for _, c := range existing {
		if _, is := wanted[c.Name]; !is || c.State != stateCreated {
			return c.Name
		}
	}
	for name, due := range s.due {
		if _, is := wanted[name]; !is && due.tried {
			return name
		} else if !is {
			delete(s.due, name)
		}
	}
	return ""
}

func (w *Worker) runSpareOp(name string, do func() error) {
	w.spares.busy.Store(true)
	w.ops.Go(func() {
		err := do()
		w.spares.busy.Store(false)
		if err != nil {
			w.log.Debug("spare is left for later", "container", name, "reason", err)
			return
		}
		w.wake()
	})
}

func (w *Worker) createSpare(ctx context.Context, name string, next fsm.Container, revision fsm.Revision) error {
	if len(revision.Spec.Files) > 0 { // they may be secrets, and lie on the disk only for what runs
		return nil
	}
	spec, err := w.prepareSpec(ctx, next, revision)
	if err != nil || spec.ImageID == "" { // a name may mean another image by then
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), spareTimeout)
	defer cancel()
	return w.cfg.Spare(ctx, name, spec)
}
