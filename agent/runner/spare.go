package runner

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"orch/fsm"
)

// Each healthy row has a spare: the container of its next generation, created but not started. A
// spare has no process, port or address. It only saves the creation time during a restart, and
// nothing depends on it. A row whose container starts again needs none.

const (
	// spareSuffix ends the name of a spare. The plain name stays free, because another node on the
	// same engine may create the next generation.
	spareSuffix = "-spare"
	// spareAfter is how long a row must be healthy before it gets a spare, so that rollouts have
	// priority on the engine.
	spareAfter = 10 * time.Second
	// spareRetry is the wait after a spare could not be created or was removed externally.
	spareRetry = time.Minute
	// spareTimeout limits creating a spare. Shutdown waits for the creation to finish, because the
	// spare would otherwise be left behind.
	spareTimeout = 3 * time.Second
)

// spareTracker is the runner's state for spares. Except for busy, only passes use it.
type spareTracker struct {
	busy atomic.Bool // a spare is being created or removed
	due  map[string]spareDue
}

// spareDue records when a spare is due and whether its creation has been attempted.
type spareDue struct {
	service string
	at      time.Time
	tried   bool
}

func isSpare(c Container) bool { return strings.HasSuffix(c.Name, spareSuffix) }

// withoutSpares splits a listing into spares and other containers.
func withoutSpares(list []Container) (others, spares []Container) {
	for _, c := range list {
		if isSpare(c) {
			spares = append(spares, c)
		} else {
			others = append(others, c)
		}
	}
	return others, spares
}

// reconcileSpares removes one unneeded spare, or creates one if no other operation is in progress.
// The caller holds r.mu.
func (r *Runner) reconcileSpares(ctx context.Context, snap passSnapshot, existing []Container) {
	if r.cfg.CreateSpare == nil || r.spares.busy.Load() {
		return
	}

	wanted := map[string]fsm.Container{}
	for _, row := range snap.rows {
		if !beforeRunning(row.Observed) { // a row that has not started yet is about to use the spare of its current generation
			row.Generation++
		}
		isReplaced := !snap.specOf(&row).RunOnce && !r.restartsSameContainer(snap.view, row.Service)
		if row.Desired == fsm.Running && isReplaced {
			wanted[Name(r.cfg.ClusterID(), row)+spareSuffix] = row
		}
	}

	if service, name := r.spares.findUnneeded(wanted, existing); name != "" {
		delete(r.spares.due, name)
		// Remove it by name, because its ID may belong to a row's container by now.
		r.runSpareOp(service, name, func() error { return r.kill(ctx, Container{ID: name, Name: name}) })
		return
	}

	for name, row := range wanted {
		due, known := r.spares.due[name]
		switch {
		case !row.Status:
		case !known:
			r.spares.due[name] = spareDue{service: row.Service, at: snap.now.Add(spareAfter)}
		case r.running > 0 || snap.now.Before(due.at):
		case !due.tried || !slices.ContainsFunc(existing, func(c Container) bool { return c.Name == name }):
			r.spares.due[name] = spareDue{row.Service, snap.now.Add(spareRetry), true}
			sv, _ := snap.view.Service(row.Service)
			r.runSpareOp(row.Service, name, func() error { return r.createSpare(ctx, name, row, sv.RevisionOf(row)) })
			return
		}
	}
}

// findUnneeded returns the service and name of a spare that is not wanted or was started externally, or "".
// That includes spares that no longer exist, so that the engine forgets them too.
func (s *spareTracker) findUnneeded(wanted map[string]fsm.Container, existing []Container) (service, name string) {
	for _, c := range existing {
		if _, isWanted := wanted[c.Name]; !isWanted || c.State != stateCreated {
			return c.Labels[LabelService], c.Name
		}
	}
	for name, due := range s.due {
		if _, isWanted := wanted[name]; !isWanted && due.tried {
			return due.service, name
		} else if !isWanted {
			delete(s.due, name)
		}
	}
	return "", ""
}

func (r *Runner) runSpareOp(service, name string, do func() error) {
	r.spares.busy.Store(true)
	r.ops.Go(func() {
		err := do()
		r.spares.busy.Store(false)
		if err != nil {
			r.log.Debug("failed to create or remove spare container", "container", name, "reason", err)
			return
		}
		r.wakeFor(service)
	})
}

func (r *Runner) createSpare(ctx context.Context, name string, next fsm.Container, revision fsm.Revision) error {
	// Files may be secrets, and are on disk only for running containers.
	if s := revision.Spec; len(s.Files)+len(s.Bundles)+len(s.Certificates) > 0 {
		return nil
	}
	spec, err := r.prepareSpec(ctx, next, revision)
	if err != nil || spec.ImageID == "" { // without an ID, the tag may refer to another image later
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), spareTimeout)
	defer cancel()
	return r.cfg.CreateSpare(ctx, name, spec)
}
