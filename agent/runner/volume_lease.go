package runner

import (
	"context"

	"orch/fsm"
	"orch/fsm/appspec"
)

// noLeaseError means that a container must not start until this node has the lease of a volume.
type noLeaseError struct{ error }

func volumeKeys(spec appspec.Spec, replica int) (keys []string) {
	for _, v := range spec.Volumes {
		keys = append(keys, v.Key(replica))
	}
	return keys
}

// checkLeases returns a noLeaseError if this node lacks a lease that one of the volumes needs.
func (w *Worker) checkLeases(keys []string) error {
	if w.cfg.Watchdog == nil {
		return nil
	}
	for _, key := range keys {
		if err := w.cfg.Watchdog.CheckLease(key); err != nil {
			return noLeaseError{err}
		}
	}
	return nil
}

// admitStart is the last step before a container is started. It waits while one of its volumes is
// frozen, and fails without their leases. Unless it fails, call done after the start.
func (w *Worker) admitStart(ctx context.Context, name string, spec appspec.Spec, replica int) (done func(), err error) {
	keys := volumeKeys(spec, replica)
	if done, err = w.gate.beginStart(ctx, name, keys); err != nil {
		return nil, err
	}
	if err := w.checkLeases(keys); err != nil {
		done()
		return nil, err
	}
	return done, nil
}

// lacksLease reports whether a row, which may be nil, must wait for a lease.
func (w *Worker) lacksLease(row *fsm.Container, spec appspec.Spec) bool {
	return row != nil && w.checkLeases(volumeKeys(spec, row.Number)) != nil
}

// markLeaseStops explains the exits that an expired lease caused. Such a container has not
// finished its work, even if it has exited with code 0.
func (w *Worker) markLeaseStops(list []Container) {
	for i, c := range list {
		if w.cfg.Watchdog == nil || !hasExitCode(c) {
			continue
		}
		if reason := w.cfg.Watchdog.StopReason(c.ID); reason != "" {
			list[i].ExitCode, list[i].Reason = -1, reason
		}
	}
}

// Wake starts a pass early. Call it when a lease has been granted.
func (w *Worker) Wake() { w.wake() }
