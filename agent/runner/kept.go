package runner

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"orch/agent/lib/disk"
	"orch/agent/runner/engine"
	"orch/fsm"
)

// A kept container is stopped instead of removed, so that 'orchctl cp --previous' can read its files. It belongs to
// no row, never starts, and gives up its name. Its new name is the only record, and so outlasts the daemon.
// kept_plan.go decides when it is removed.

const (
	// KeptFor is how long a container is kept.
	KeptFor = 7 * 24 * time.Hour
	// EventKept is the kind of event that says that a container is kept.
	EventKept = "kept"
	// keptMarker is a file in the directory of a kept container's files. It holds the container's new name.
	keptMarker = ".kept"
	// minOneOffNumber gives kept one-off containers nine digits, so that their random numbers do not collide.
	minOneOffNumber = 100_000_000
)

// KeptStore is an engine that can keep containers.
type KeptStore interface {
	// StopAndKeep stops a container without removing it.
	StopAndKeep(ctx context.Context, id string, grace time.Duration) (killed bool, err error)
	// Keep kills a container and renames it, unless it is kept already.
	Keep(ctx context.Context, id, name string) error
}

// keepOptions say why and how a container is kept.
type keepOptions struct {
	// reason follows "because" in the event, as in "it failed to start for 5m".
	reason string
	// grace is the time that a live container gets after its stop signal. With 0, it is killed.
	grace time.Duration
	// unlessOneIsKept removes the container if its replica already has a kept one, which it would otherwise replace.
	// Set it for a container that has never worked, so that a crash loop does not push out the one with the files.
	unlessOneIsKept bool
}

// keep takes the place of r.kill and r.stop for a row's container whose files must outlast it, and reports that in
// an event. It removes the container if the engine keeps none, or its service is being removed. killed is true if
// the grace period ran out. The caller does not hold r.mu.
func (r *Runner) keep(ctx context.Context, c Container, o keepOptions) (killed bool, err error) {
	isWanted, err := r.shouldKeep(ctx, c, o)
	if err != nil {
		return false, err
	}

	isGraceful := o.grace > 0 && !hasExited(c) && c.State != statePaused
	if !isWanted && isGraceful {
		return r.stop(ctx, c, o.grace)
	}
	if !isWanted {
		return false, r.kill(ctx, c)
	}

	if isGraceful {
		if killed, err = r.stopWithoutRemoving(ctx, c, o.grace); err != nil {
			return false, err
		}
	}
	return killed, r.markKept(ctx, c, o.reason)
}

func (r *Runner) shouldKeep(ctx context.Context, c Container, o keepOptions) (bool, error) {
	hasFiles := c.State != stateCreated && c.State != stateRemoving && c.State != stateDead
	if r.cfg.KeptStore == nil || !hasFiles || !hasService(r.views.View(), c) {
		return false, nil
	}
	if !o.unlessOneIsKept {
		return true, nil
	}

	k := keptKeyOf(c)
	kept, err := r.KeptContainers(ctx, k.service)
	hasOne := slices.ContainsFunc(kept, func(other KeptContainer) bool {
		return other.Number == k.number && other.ID != c.ID
	})
	return !hasOne, err
}

func (r *Runner) stopWithoutRemoving(ctx context.Context, c Container, grace time.Duration) (killed bool, err error) {
	done, err := r.gate.beginStop(ctx, c.ID)
	if err != nil {
		return false, err
	}
	defer done()

	ctx, cancel := context.WithTimeout(ctx, grace+killTimeout)
	defer cancel()

	killed, err = r.cfg.KeptStore.StopAndKeep(ctx, c.ID, grace)
	r.failingStops.record(ctx, c, err)
	if err != nil {
		return false, fmt.Errorf("stop container %s: %w", c.Name, err)
	}
	return killed, nil
}

// markKept renames a container, reserves its files for it, and queues the event.
func (r *Runner) markKept(ctx context.Context, c Container, reason string) error {
	// The engine completes a canceled rename, and the other steps would then never follow.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), killTimeout)
	defer cancel()

	name := engine.KeptName(c.Name, time.Now())
	err := r.cfg.KeptStore.Keep(ctx, c.ID, name)
	if errors.Is(err, engine.ErrNotFound) {
		return nil
	}

	r.failingStops.record(ctx, c, err)
	if err != nil {
		return fmt.Errorf("keep container %s: %w", c.Name, err)
	}

	k := keptKeyOf(c)
	r.log.Info("container kept", "service", k.service, "number", k.number, "container", name, "reason", reason)
	r.kept.queueNote(fsm.Note{
		ID: fmt.Sprintf("kept-%.12s", c.ID), What: EventKept, Service: k.service, Number: rowKeyOf(c).number,
		Node: r.cfg.Node,
		Reason: fmt.Sprintf("the old container is kept for 7 days, and 'orchctl cp --previous %s:PATH .' reads its files, because %s",
			k, reason),
	})
	r.wakeFor(k.service)

	return r.markFilesKept(c, name)
}

// keptKeyOf returns the key under which a container is kept. A one-off container has a number of its own, which no
// replica has, so it takes the place of no other container.
func keptKeyOf(c Container) rowKey {
	if !isOneOff(c) {
		return rowKeyOf(c)
	}

	id, _ := strconv.ParseUint(c.Labels[LabelTask], 10, 64) // see RunOneOff
	return rowKey{c.Labels[LabelService], minOneOffNumber + int(id%(9*minOneOffNumber))}
}

// isOneOff is for containers that may be kept, which those of jobs and of before never are.
func isOneOff(c Container) bool { return c.Labels[LabelTask] != "" }

// createdName returns the name with which a container was created, which the directory of its files has too.
func (r *Runner) createdName(c Container) string {
	k := keptKeyOf(c)
	row := fsm.Container{Service: k.service, Number: k.number, Generation: labeledVersion(c).generation}
	if isOneOff(c) {
		row.Number = 0
		row.Generation, _ = strconv.ParseUint(c.Labels[LabelTask], 10, 64) // see RunOneOff
	}
	return Name(r.cfg.ClusterID(), row)
}

// markFilesKept leaves the files of a kept container in place, because the engine mounts them to read from it.
func (r *Runner) markFilesKept(c Container, name string) error {
	dir := filepath.Join(r.cfg.FilesDir, r.createdName(c))
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := disk.WriteAtomically(filepath.Join(dir, keptMarker), []byte(name)); err != nil {
		return fmt.Errorf("keep the files of container %s: %w", c.Name, err)
	}
	return nil
}

// vacateFilesDir moves the files of a kept container aside if a new container has its old name, as after
// 'orchctl stop' and 'start'. Their directory then has the kept container's name.
func (r *Runner) vacateFilesDir(name string) error {
	dir := filepath.Join(r.cfg.FilesDir, name)
	owner, err := os.ReadFile(filepath.Join(dir, keptMarker))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("find the owner of %s: %w", dir, err)
	}

	if err := r.sharedCopies.renameDir(dir, filepath.Join(r.cfg.FilesDir, filepath.Base(string(owner)))); err != nil {
		return fmt.Errorf("move the files of a kept container: %w", err)
	}
	return nil
}

// keptFilesName returns the name of the directory that has a kept container's files now.
func (r *Runner) keptFilesName(c Container) string {
	if _, err := os.Stat(filepath.Join(r.cfg.FilesDir, c.Name)); err == nil {
		return c.Name
	}
	return r.createdName(c)
}

// keptFileOwners returns the kept containers under the names of their directories, for sweepFiles.
func (r *Runner) keptFileOwners(kept []Container) []Container {
	owners := slices.Clone(kept)
	for i, c := range kept {
		owners[i].Name = r.keptFilesName(c)
	}
	return owners
}

// withoutKept splits a listing into kept containers and the others.
func withoutKept(list []Container) (others, kept []Container) {
	for _, c := range list {
		if c.IsKept() {
			kept = append(kept, c)
		} else {
			others = append(others, c)
		}
	}
	return others, kept
}

// KeptContainer is a stopped container that a replica had earlier, or a one-off container.
type KeptContainer struct {
	Container
	Number int
}

// KeptContainers returns the kept containers of a service on this node, newest first.
func (r *Runner) KeptContainers(ctx context.Context, service string) ([]KeptContainer, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()

	labels := r.nodeLabels()
	labels[LabelService] = service
	list, err := r.engine.List(ctx, labels)
	if err != nil {
		return nil, fmt.Errorf("list the containers of %s: %w", service, err)
	}

	_, kept := withoutKept(list)
	var found []KeptContainer
	for _, c := range planKept(r.views.View(), kept, time.Now()).stay {
		found = append(found, KeptContainer{Container: c, Number: keptKeyOf(c).number})
	}
	return found, nil
}
