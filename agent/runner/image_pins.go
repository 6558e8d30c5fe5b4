package runner

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"orch/fsm"
)

const (
	// pinSuffix ends the name of a pin; see PinsToCreate.
	pinSuffix = "-pin"
	// pinTimeout limits creating a pin. A stop waits for that, and goes ahead if it fails.
	pinTimeout = 3 * time.Second
	// pinRetry is the time between two attempts to create or to remove a pin.
	pinRetry = 30 * time.Second
	// maxPinOperations limits how many pins are created or removed at once.
	maxPinOperations = 8
)

// pinOperation is the creation or the removal of a pin. A removal has the container's ID, and a creation has none.
type pinOperation struct{ service, name, id string }

// pinTracker is the runner's state for pins. r.mu guards it.
type pinTracker struct {
	running map[pinOperation]bool
	ended   map[pinOperation]time.Time // within pinRetry
}

func newPinTracker() pinTracker {
	return pinTracker{running: map[pinOperation]bool{}, ended: map[pinOperation]time.Time{}}
}

// withoutPins splits a listing into pins and other containers.
func withoutPins(list []Container) (others, pins []Container) {
	for _, c := range list {
		if strings.HasSuffix(c.Name, pinSuffix) {
			pins = append(pins, c)
		} else {
			others = append(others, c)
		}
	}
	return others, pins
}

// pinName differs between nodes, because they may share an engine.
func (r *Runner) pinName(service string, revision fsm.Revision) string {
	sum := sha256.Sum256([]byte(r.cfg.ClusterID() + " " + r.cfg.Node + " " + revision.ImageKey()))
	return fmt.Sprintf("%s-%.6x%s", service, sum, pinSuffix)
}

// reconcilePins creates and removes pins, and returns the services that still wait for a pin. The caller holds r.mu.
func (r *Runner) reconcilePins(ctx context.Context, snap passSnapshot, existing []Container) map[string]bool {
	if r.cfg.PinImage == nil {
		return nil
	}

	maps.DeleteFunc(r.pins.ended, func(_ pinOperation, at time.Time) bool { return snap.now.Sub(at) >= pinRetry })

	waiting := map[string]bool{}
	for _, row := range snap.rows {
		for _, revision := range PinsToCreate(snap.view, row) {
			op := pinOperation{service: row.Service, name: r.pinName(row.Service, revision)}
			exists := slices.ContainsFunc(existing, func(c Container) bool { return c.Name == op.name })
			if _, tried := r.pins.ended[op]; exists || tried {
				continue
			}

			waiting[row.Service] = true
			r.startPinOperation(op, func() error { return r.createPin(ctx, op, revision) })
		}
	}

	for _, c := range existing {
		op := pinOperation{service: c.Labels[LabelService], name: c.Name, id: c.ID}
		delete(r.pins.ended, pinOperation{service: op.service, name: op.name}) // the next update may need it again

		isPinOf := func(revision fsm.Revision) bool { return r.pinName(op.service, revision) == c.Name }
		isKept := slices.ContainsFunc(PinsToKeep(snap.view, op.service), isPinOf)
		if _, tried := r.pins.ended[op]; !isKept && !tried {
			r.startPinOperation(op, func() error { return r.kill(ctx, c) })
		}
	}

	return waiting
}

// startPinOperation does nothing at the limit, because the end of an operation triggers the next pass.
func (r *Runner) startPinOperation(op pinOperation, do func() error) {
	if r.pins.running[op] || len(r.pins.running) >= maxPinOperations {
		return
	}

	r.pins.running[op] = true
	r.ops.Go(func() {
		if err := do(); err != nil {
			r.log.Warn("failed to pin or unpin an image", "service", op.service, "container", op.name, "reason", err)
		}

		r.mu.Lock()
		defer r.mu.Unlock()

		delete(r.pins.running, op)
		r.pins.ended[op] = time.Now()
		r.wakeFor(op.service)
	})
}

// createPin outlasts a shutdown, because Docker completes a canceled creation, which a purge could then miss.
func (r *Runner) createPin(ctx context.Context, op pinOperation, revision fsm.Revision) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pinTimeout)
	defer cancel()

	var spec Spec
	if err := r.resolveImage(ctx, &spec, revision); err != nil {
		return err
	}

	labels := r.nodeLabels()
	labels[LabelService] = op.service
	return r.cfg.PinImage(ctx, op.name, spec.ImageID, labels)
}
