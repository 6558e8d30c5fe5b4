package storage

import (
	"context"
	"errors"
	"slices"
	"sync"

	"orch/fsm"
)

var errPruneYields = errors.New("a rollback, a checkpoint or an opened backup needs the repository")

type stateWaiter interface {
	WaitFor(ctx context.Context, condition func(*fsm.State) bool) error
}

// pruneUntilNeeded interrupts a prune whose lock holds up a rollback or a checkpoint. restic then releases the
// lock and leaves a consistent repository, which a later prune cleans up.
func pruneUntilNeeded(ctx context.Context, views stateWaiter, prune func(context.Context) error) error {
	needed := func(v *fsm.State) bool {
		return rollbackNeedsRepository(v) || checkpointIsHeldUp(v) || v.IsOpeningBackup()
	}
	return pruneUntil(ctx, views, needed, prune)
}

// PruneUntilOpened interrupts a prune when a backup is being opened. Every prune must yield to that, because the
// opening takes no lock, and a prune would move the data that it reads.
func PruneUntilOpened(ctx context.Context, views stateWaiter, prune func(context.Context) error) error {
	return pruneUntil(ctx, views, (*fsm.State).IsOpeningBackup, prune)
}

func pruneUntil(ctx context.Context, views stateWaiter, needed func(*fsm.State) bool,
	prune func(context.Context) error) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watcher.Go(func() {
		if views.WaitFor(ctx, needed) == nil {
			cancel(errPruneYields)
		}
	})
	err := prune(ctx)
	if err != nil && context.Cause(ctx) == errPruneYields {
		return errPruneYields
	}
	return err
}

// checkpointIsHeldUp reports whether an attempt to store a checkpoint has failed, as it does after waiting for a
// lock. One that is stuck counts only for a limited time.
func checkpointIsHeldUp(v *fsm.State) bool {
	return slices.ContainsFunc(v.Histories, func(h fsm.ProjectHistory) bool {
		return slices.ContainsFunc(h.Checkpoints, func(c fsm.Checkpoint) bool {
			recent := v.Stamp-c.At < pruneTimeout.Milliseconds()
			return recent && c.Failure.Count > 0 && v.CheckpointStatus(h, c.ID, v.Stamp) == fsm.CheckpointUploading
		})
	})
}
