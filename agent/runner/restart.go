package runner

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"orch/agent/runner/engine"
	"orch/fsm"
)

// recordRetry is the wait after containers or their records could not be written to disk.
const recordRetry = 10 * time.Second

// Restarter is an engine that can start a container again.
type Restarter interface {
	// Halt kills a container without removing it.
	Halt(ctx context.Context, id string) error
	// Restart gives a container that has exited the name of s, and starts it.
	Restart(ctx context.Context, id string, s Spec) (Container, error)
	// SyncContainers writes the existing containers to disk, and whatever they mount from filesDir.
	SyncContainers(filesDir string) error
}

// replaceError means that an old container is still in the way of the new one. The row is not at fault.
type replaceError struct{ error }

// spares reports whether the action must not remove a container.
func (a rowAction) spares(c Container) bool { return a.restartable != nil && a.restartable.ID == c.ID }

// halt kills a restartable container, and records how its run has ended. crashed may be nil.
func (r *Runner) halt(ctx context.Context, row *fsm.Container, c Container, crashed *crashedContainer) error {
	haltCtx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()

	if c.State != stateExited {
		err := r.cfg.Restarter.Halt(haltCtx, c.ID)
		r.failingStops.record(haltCtx, c, err)
		if err != nil {
			return fmt.Errorf("kill container %s: %w", c.Name, err)
		}
	}

	if crashed != nil {
		r.resolveExit(crashed) // the events will soon be about the next run
		c = crashed.container
	}

	killed := !hasExited(c) || r.wasStoppedForLease(c)
	isPlanned := row == nil || (row.Desired != fsm.Running && !row.Recovering)
	r.endRun(c.ID, runEnd{killed: killed && row != nil, well: isPlanned || r.hasDoneItsWork(*row, c)})
	return nil
}

// hasDoneItsWork reports whether a container has exited with code 0, and was not expected to serve. A server's start
// script may exit with 0 too, if a stale PID file says that the server runs already.
func (r *Runner) hasDoneItsWork(row fsm.Container, c Container) bool {
	sv, _ := r.views.View().Service(row.Service)
	spec := sv.SpecOf(row)
	mustServe := hasHealthCheck(spec) && !spec.MayComplete()
	return hasExitCode(c) && c.ExitCode == 0 && !mustServe
}

// stopRestartable gives a restartable container its stop signal and grace period, and records how its run has ended.
func (r *Runner) stopRestartable(ctx context.Context, row *fsm.Container, c Container,
	grace time.Duration) (bool, error) {
	killed, err := r.stopWithoutRemoving(ctx, c, grace)
	if err != nil {
		return false, err
	}

	// A user's stop is like Docker's, even if it comes to a kill. An unhealthy container may exit without cleaning up.
	sv, _ := r.views.View().Service(c.Labels[LabelService])
	isUsersStop := sv.Stopped && !sv.Asleep
	isUnhealthy := stopsAsUnhealthy(row)
	r.endRun(c.ID, runEnd{killed: isUnhealthy || (killed && !isUsersStop), well: !isUnhealthy})
	return killed, nil
}

// runEnd says how a run has ended; see containerRecord.Killed and containerRun.EndedWell.
type runEnd struct{ killed, well bool }

func (r *Runner) endRun(id string, end runEnd) {
	r.records.update(id, func(record *containerRecord) {
		if record.Run.Ended {
			return
		}
		record.Run.Ended = true
		record.Run.EndedWell = end.well
		record.Killed = record.Killed || (end.killed && record.Run.Succeeded)
	})
}

// restartOrKeep starts a restartable container for a row. If that is of no use, it keeps the container and returns
// the zero Container, so that a new one takes its place.
func (r *Runner) restartOrKeep(ctx context.Context, row fsm.Container, revision fsm.Revision,
	old Container) (Container, error) {
	record, _ := r.records.get(old.ID)
	record = record.afterRun(r.cfg.BootID)

	reason := record.replacementReason(r.cfg.BootID, time.Now())
	if reason == "" {
		r.refreshCertificates(ctx, row, revision, old)
		c, err := r.restart(ctx, row, revision, old.ID, record)
		damaged, isDamaged := errors.AsType[damagedError](err)
		if !isDamaged {
			return c, err
		}
		reason = "it cannot start again: " + r.redactSecrets(row.Service, damaged.Error())
	}

	r.log.Warn("replacing container", "service", row.Service, "number", row.Number, "reason", reason)
	old.State = stateExited
	if _, err := r.keep(ctx, old, keepOptions{reason: reason, unlessOneIsKept: !record.Proven}); err != nil {
		return Container{}, replaceError{err}
	}
	return Container{}, r.clearFilesOf(ctx, row, old)
}

// isReplacedByRepair reports whether a container that has worked cannot start again, because the leader has moved or
// replaced it after a failure. A planned move leaves the row on this node until the container has stopped.
func (r *Runner) isReplacedByRepair(v *fsm.State, c Container) bool {
	k := rowKeyOf(c)
	row, exists := v.Container(k.service, k.number)
	record, _ := r.records.get(c.ID)
	if !exists || !record.Proven {
		return false
	}

	failsRequests := row.FailingOn != "" && row.NextNode != ""
	return row.Node != r.cfg.Node || stopsAsUnhealthy(&row) || failsRequests
}

// damagedError is the failure of a restart that a new container may not share.
type damagedError struct{ error }

// restart starts a container that has exited, and saves its record before the caller reports that it runs.
func (r *Runner) restart(ctx context.Context, row fsm.Container, revision fsm.Revision, id string,
	record containerRecord) (Container, error) {
	spec, err := r.prepareRestart(ctx, row, revision)
	if err != nil {
		return Container{}, err
	}

	started, err := r.admitStart(ctx, spec.Name, revision.Spec, row.Number)
	if err != nil {
		return Container{}, err
	}
	defer started()

	if err := r.forgetExit(id); err != nil {
		return Container{}, replaceError{err}
	}

	run := r.newRun(row)
	run.Restarted = true
	run.Leaderless = run.version() == record.Run.version()

	c, err := r.runContainer(ctx, row, spec, func(ctx context.Context, s Spec) (Container, error) {
		return r.cfg.Restarter.Restart(ctx, id, s)
	})
	if err != nil {
		return Container{}, r.classifyRestartError(ctx, err)
	}

	r.records.update(id, func(stored *containerRecord) {
		record.Synced = stored.Synced
		record.Run = run
		*stored = record
	})
	_ = r.records.save(id) // saveRecords tries again, and logs a failure

	c.ImageID = "" // its first start has reported the image
	return c, nil
}

// prepareRestart is prepareSpec for a container that has its image and files already.
func (r *Runner) prepareRestart(ctx context.Context, row fsm.Container, revision fsm.Revision) (Spec, error) {
	spec, err := r.containerSpec(row, revision.Spec, row.Number)
	if err != nil {
		return spec, err
	}

	if r.cfg.PrepareVolumes != nil && len(revision.Spec.Volumes) > 0 {
		if err := r.cfg.PrepareVolumes(revision.Spec, row.Number); err != nil {
			return spec, err
		}
	}

	if r.cfg.JoinNetwork == nil {
		return spec, nil
	}
	err = r.cfg.JoinNetwork(ctx, row.Service, revision.Spec.Networks, &spec)
	return spec, err
}

func (r *Runner) classifyRestartError(ctx context.Context, err error) error {
	_, isSpecError := errors.AsType[engine.SpecError](err)
	timedOut := ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded)
	if isSpecError || timedOut || r.cfg.Classify(err) != Other {
		return err
	}

	// An engine that fails in the middle of a start may return an unrelated error.
	if _, listErr := r.listContainers(ctx); listErr != nil {
		return replaceError{err}
	}
	return damagedError{err}
}

// forgetExit drops what is remembered of a container's last exit, so that none of it is taken for the next one's.
func (r *Runner) forgetExit(id string) error {
	r.witness.forget(id)

	r.mu.Lock()
	delete(r.exits, id)
	r.mu.Unlock()

	if r.cfg.Watchdog == nil {
		return nil
	}
	return r.cfg.Watchdog.ForgetStop(id)
}

func (r *Runner) wasStoppedForLease(c Container) bool {
	return r.cfg.Watchdog != nil && r.cfg.Watchdog.StopReason(c.ID) != ""
}

// sharesName reports whether an old container has the name of a row's new one, or had it when it was created. That
// happens when a row is placed again, because its generations then begin at 1 again.
func (r *Runner) sharesName(row fsm.Container, old Container) bool {
	name := Name(r.cfg.ClusterID(), row)
	return old.Name == name || r.createdName(old) == name
}

// clearFilesOf keeps a row's new container from inheriting the copies of an old one that is gone or kept.
func (r *Runner) clearFilesOf(ctx context.Context, row fsm.Container, old Container) error {
	name := Name(r.cfg.ClusterID(), row)
	if _, hasRecord := r.records.get(old.ID); !hasRecord || r.cfg.FilesDir == "" || r.createdName(old) != name {
		return nil
	}

	if err := r.vacateFilesDir(name); err != nil {
		return replaceError{err}
	}
	if err := r.removeFiles(ctx, filepath.Join(r.cfg.FilesDir, name)); err != nil {
		return replaceError{err}
	}
	return nil
}

// clearingNamesakes returns a start that first removes the exited containers whose name it needs.
func (r *Runner) clearingNamesakes(a rowAction, row *fsm.Container) rowAction {
	if !a.run {
		return a
	}

	var sweep []Container
	for _, c := range a.sweep {
		if _, hasRecord := r.records.get(c.ID); hasRecord && r.sharesName(*row, c) {
			a.kill = append(a.kill, c)
		} else {
			sweep = append(sweep, c)
		}
	}
	a.sweep = sweep
	return a
}

func (r *Runner) newRun(row fsm.Container) containerRun {
	return containerRun{Created: row.Created, Generation: row.Generation, Boot: r.cfg.BootID, Started: time.Now()}
}

// recordContainer makes a row's container restartable, if its service has such containers. One with anonymous
// volumes is not, because their data are moved when it exits.
func (r *Runner) recordContainer(v *fsm.State, row fsm.Container, c Container) {
	if !r.restartsSameContainer(v, row.Service) || c.AnonymousVolumes {
		return
	}
	r.records.put(c.ID, containerRecord{
		Service: row.Service, Number: row.Number, Identity: r.identityOf(v, row, c.HostIP), Run: r.newRun(row),
	})
}

// observeRun updates the record of a row's current container, or creates one for a container that ran before its
// service became restartable. The caller holds r.mu, and the row has no operation.
func (r *Runner) observeRun(k rowKey, snap passSnapshot) {
	row := snap.row(k)
	if row == nil || !r.restartsSameContainer(snap.view, k.service) {
		return
	}

	current, _, _ := planInput{row: row, present: snap.present[k]}.splitContainers()
	if current == nil {
		return
	}

	record, hasRecord := r.records.get(current.ID)
	if !hasRecord && current.State == stateRunning {
		r.recordContainer(snap.view, *row, *current)
	}

	if hasRecord && !record.Run.Succeeded && hasStartedWell(record.Run, *current, *row, snap.specOf(row), snap.now) {
		r.records.update(current.ID, func(record *containerRecord) {
			record.Run.Succeeded = true
			record.Proven = true
			record.Killed = false
		})
	}
}

// recordSaver is the runner's state for writing records in the background.
type recordSaver struct {
	busy      atomic.Bool
	notBefore time.Time // written only while busy is set
}

// reconcileRecords drops the records of containers that are gone, and writes the others to disk. It syncs new
// containers only while none is starting, because a sync slows those down. The caller holds r.mu.
func (r *Runner) reconcileRecords(ctx context.Context, snap passSnapshot, busy map[rowKey]bool) {
	if r.cfg.Restarter == nil {
		return
	}

	var unsynced []string
	for id, record := range r.records.all() {
		k := rowKey{record.Service, record.Number}
		isListed := slices.ContainsFunc(snap.present[k], func(c Container) bool { return c.ID == id })
		mayBeNewer := busy[k] || !snap.scope.includes(k.service) || r.hasOperation(k)

		if !isListed && !mayBeNewer {
			r.records.remove(id)
		} else if !record.Synced && record.Run.Boot == r.cfg.BootID && r.starts == 0 {
			unsynced = append(unsynced, id)
		}
	}

	saver := &r.recordSaver
	hasWork := len(unsynced)+len(r.records.unsavedIDs()) > 0
	if !hasWork || saver.busy.Load() || snap.now.Before(saver.notBefore) {
		return
	}

	saver.busy.Store(true)
	r.ops.Go(func() {
		defer saver.busy.Store(false)
		if err := r.saveRecords(unsynced); err != nil && ctx.Err() == nil {
			r.log.Warn("failed to write containers to disk, retrying; a reboot would replace them", "reason", err)
			saver.notBefore = time.Now().Add(recordRetry)
		}
	})
}

func (r *Runner) hasOperation(k rowKey) bool {
	state := r.rowStates[k]
	return state != nil && state.op != nil
}

// saveRecords syncs the containers with the given IDs, and saves every record that has changed.
func (r *Runner) saveRecords(unsynced []string) error {
	if err := r.records.saveChanged(); err != nil || len(unsynced) == 0 {
		return err
	}

	// The records are on the same file system as FilesDir, which may not exist.
	if err := r.cfg.Restarter.SyncContainers(r.cfg.RecordDir); err != nil {
		return err
	}

	for _, id := range unsynced {
		r.records.update(id, func(record *containerRecord) { record.Synced = true })
	}
	return r.records.saveChanged()
}

// restartedFileOwners returns the containers that have started again, under the names that their files have.
func (r *Runner) restartedFileOwners(list []Container) (owners []Container) {
	for _, c := range list {
		if name := r.createdName(c); name != c.Name && rowKeyOf(c).number > 0 {
			c.Name = name
			owners = append(owners, c)
		}
	}
	return owners
}
