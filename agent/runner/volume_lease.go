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
func (r *Runner) checkLeases(keys []string) error {
	if r.cfg.Watchdog == nil {
		return nil
	}
	for _, key := range keys {
		if err := r.cfg.Watchdog.CheckLease(key); err != nil {
			return noLeaseError{err}
		}
	}
	return nil
}

// admitStart is the last step before a container is started. It waits while one of its volumes is
// frozen, and fails without their leases. Unless it fails, call done after the start.
func (r *Runner) admitStart(ctx context.Context, name string, spec appspec.Spec, replica int) (done func(), err error) {
	keys := volumeKeys(spec, replica)
	if done, err = r.gate.beginStart(ctx, name, keys); err != nil {
		return nil, err
	}
	if err := r.checkLeases(keys); err != nil {
		done()
		return nil, err
	}
	return done, nil
}

// lacksLease reports whether a row, which may be nil, must wait for a lease.
func (r *Runner) lacksLease(row *fsm.Container, spec appspec.Spec) bool {
	return row != nil && r.checkLeases(volumeKeys(spec, row.Number)) != nil
}

// markLeaseStops explains the exits that an expired lease caused. Such a container has not
// finished its work, even if it has exited with code 0.
func (r *Runner) markLeaseStops(list []Container) {
	for i, c := range list {
		if r.cfg.Watchdog == nil || !hasExitCode(c) {
			continue
		}
		if reason := r.cfg.Watchdog.StopReason(c.ID); reason != "" {
			list[i].ExitCode, list[i].Reason = -1, reason
		}
	}
}

// Wake starts a pass early. Call it when a lease has been granted.
func (r *Runner) Wake() { r.wake() }
