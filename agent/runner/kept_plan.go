package runner

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"orch/fsm"
)

const (
	// keptRetry is the wait after a kept container could not be removed or reported.
	keptRetry = 10 * time.Second
	// maxKeptNotes limits the events that wait for a leader. The oldest are dropped.
	maxKeptNotes = 100
)

// keptPlan divides the kept containers of a node.
type keptPlan struct {
	stay   []Container // newest first
	remove []Container
}

// planKept keeps the newest container of each replica, and every one-off container, until it expires
// or its service is removed.
func planKept(v *fsm.State, kept []Container, now time.Time) (plan keptPlan) {
	newestFirst := slices.SortedFunc(slices.Values(kept), func(a, b Container) int {
		return b.KeptSince().Compare(a.KeptSince())
	})

	hasOne := map[rowKey]bool{}
	for _, c := range newestFirst {
		if hasOne[keptKeyOf(c)] || !hasService(v, c) || now.Sub(c.KeptSince()) >= KeptFor {
			plan.remove = append(plan.remove, c)
			continue
		}

		hasOne[keptKeyOf(c)] = true
		plan.stay = append(plan.stay, c)
	}
	return plan
}

// hasService reports whether a container's service still exists. A later service of that name, which may be another
// project's, does not count.
func hasService(v *fsm.State, c Container) bool {
	sv, exists := v.Service(c.Labels[LabelService])
	if !exists || sv.Removing {
		return false
	}

	added, _ := strconv.ParseInt(c.Labels[LabelServiceAdded], 10, 64) // earlier releases did not record it
	return added == 0 || added == sv.Added
}

// keptTracker is the runner's state for kept containers.
type keptTracker struct {
	mu        sync.Mutex
	notes     []fsm.Note // not yet reported
	busy      bool
	notBefore time.Time
}

func (t *keptTracker) queueNote(note fsm.Note) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.notes = append(t.notes, note)
	t.notes = t.notes[max(0, len(t.notes)-maxKeptNotes):]
}

// reconcileKept starts one step, unless one is in progress. The end of a step triggers the next pass.
func (r *Runner) reconcileKept(ctx context.Context, snap passSnapshot, kept []Container) {
	t := &r.kept
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.busy || snap.now.Before(t.notBefore) {
		return
	}

	step := r.nextKeptStep(planKept(snap.view, kept, snap.now))
	if step == nil {
		return
	}

	t.busy = true
	r.ops.Go(func() {
		err := step(ctx)
		if err != nil && ctx.Err() == nil {
			r.log.Warn("failed to stop, remove or report a kept container, retrying", "reason", err)
		}

		t.mu.Lock()
		defer t.mu.Unlock()

		t.busy = false
		if err != nil {
			t.notBefore = time.Now().Add(keptRetry)
		}
		r.wake()
	})
}

// nextKeptStep returns the most urgent step, or nil. The caller holds r.kept.mu.
func (r *Runner) nextKeptStep(plan keptPlan) func(context.Context) error {
	// A user has started it with the engine's own client, so it may hold a port or write to a volume.
	if i := slices.IndexFunc(plan.stay, isAlive); i >= 0 && r.cfg.KeptStore != nil {
		c := plan.stay[i]
		return func(ctx context.Context) error {
			r.logRemoval(keptKeyOf(c), c, "container killed", "a kept container must not run")
			return r.cfg.KeptStore.Keep(ctx, c.ID, c.Name)
		}
	}

	if len(r.kept.notes) > 0 && !r.isLeaderless() {
		note := r.kept.notes[0]
		return func(ctx context.Context) error { return r.reportKept(ctx, note) }
	}

	if len(plan.remove) > 0 {
		c := plan.remove[0]
		return func(ctx context.Context) error {
			r.logRemoval(keptKeyOf(c), c, "kept container removed",
				"it has expired, a newer one is kept, or its service is gone")
			return r.kill(ctx, c)
		}
	}

	return nil
}

// reportKept proposes an event. Below SafeDefaultsLevel, the leader may not accept its kind.
func (r *Runner) reportKept(ctx context.Context, note fsm.Note) error {
	if r.views.View().AtLevel() >= fsm.SafeDefaultsLevel {
		if err := r.proposeNote(ctx, note); err != nil {
			return err
		}
	}

	r.kept.mu.Lock()
	defer r.kept.mu.Unlock()

	r.kept.notes = slices.DeleteFunc(r.kept.notes, func(n fsm.Note) bool { return n.ID == note.ID })
	return nil
}
