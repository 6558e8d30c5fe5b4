package runner

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"

	"orch/agent/runner/written"
	"orch/fsm"
)

// OneOffCommand is what a user runs in a new container.
type OneOffCommand struct {
	Words           []string // empty for the service's own entrypoint and command
	KeepsEntrypoint bool
	DiscardsFiles   bool // what it writes to a mount that keeps nothing is neither reported nor kept
	// Warn shows the user a text of one or more lines.
	Warn func(text string)
}

func (c OneOffCommand) setIn(s *Spec) {
	if len(c.Words) == 0 {
		return
	}
	if c.KeepsEntrypoint {
		setCommand(s, s.Entrypoint, c.Words)
		return
	}
	setCommand(s, noEntrypoint, c.Words)
}

// RunOneOff runs a user's command in a new container that is configured like the given row of this
// node. It passes the container's spec to run, which must return when the container exits.
func (r *Runner) RunOneOff(ctx context.Context, row fsm.Container, command OneOffCommand,
	run func(Spec) (int, error)) (int, error) {
	sv, ok := r.views.View().Service(row.Service)
	if !ok {
		return 0, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, row.Service)
	}

	revision, replica := sv.RevisionOf(row), row.Number
	if revision.Build != row.Build {
		return 0, fmt.Errorf("%w: that revision of %s is no longer kept", fsm.ErrStale, row.Service)
	}

	if err := r.checkRoomForOneOff(ctx, revision, command); err != nil {
		return 0, err
	}

	if r.cfg.Image != nil { // an earlier revision's image is fetched only now; prepareSpecAs reports a failure
		r.cfg.Image(ctx, revision)
	}

	row.Number = 0
	row.Port = 0
	row.Image = revision.Spec.Image
	row.ImageID = revision.ImageID
	row.Generation = rand.Uint64() | 1<<63 // higher than any task's generation

	id := strconv.FormatUint(row.Generation, 10)
	defer r.trackOneOff(id, row.Service)()

	spec, err := r.prepareSpecAs(ctx, row, revision, replica)
	if err != nil {
		if failure := r.classifyStartError(ctx, row, err); !failure.retry {
			err = fmt.Errorf("%s", failure.reason)
		}
		return 0, err
	}

	setOneOff(&spec, r.taskLabels(revision.Spec, id))
	spec.Labels[LabelServiceAdded] = strconv.FormatInt(sv.Added, 10) // it may be kept, but not for another service
	spec.Labels[LabelRevision] = strconv.FormatUint(revision.Number, 10)
	command.setIn(&spec)

	ended, err := r.admitStart(ctx, spec.Name, revision.Spec, replica)
	if err != nil {
		return 0, err
	}
	defer ended()

	if err := r.views.View().CheckNoDataRollback(sv.Spec.Project); err != nil { // it may have begun while this waited
		return 0, err
	}

	var lost lostFiles
	c := Container{Name: spec.Name, Labels: spec.Labels}
	if !command.DiscardsFiles {
		spec.AfterExit = func(id string) bool {
			ctx := context.WithoutCancel(ctx) // an interrupted command may have written files too
			c.ID = id
			lost = r.listLostFiles(ctx, c, written.Listing{Mounts: r.oneOffMounts(revision)})
			lost.isKept = r.keepOneOff(ctx, c, lost)
			return lost.isKept
		}
	}

	code, err := run(spec)
	if lapsed := r.checkLeases(volumeKeys(revision.Spec, replica)); err == nil && lapsed != nil {
		err = fmt.Errorf("the command may have been stopped before it finished: %w", lapsed)
	}
	if err == nil {
		err = r.syncVolumes(revision.Spec, replica)
	}

	if text := lost.describe(keptKeyOf(c)); text != "" {
		command.Warn(text)
	}
	if err == nil && code == 0 && lost.hasData {
		err = errDataLost
	}

	return code, err
}

// trackOneOff keeps reconciliation from removing the one-off container with this ID, and its files,
// until done is called.
func (r *Runner) trackOneOff(id, service string) (done func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.oneOffs[id] = service
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.oneOffs, id)
		r.wake()
	}
}

// removeLeftOneOff removes a one-off container that no command waits for. The listing that has found the container may
// be from before its command ended and kept it, so this one decides. After a failure, the next pass retries.
func (r *Runner) removeLeftOneOff(ctx context.Context, c Container) {
	listCtx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()

	labels := r.nodeLabels()
	labels[LabelTask] = c.Labels[LabelTask]
	list, err := r.engine.List(listCtx, labels)
	if err == nil && !slices.ContainsFunc(list, Container.IsKept) {
		r.kill(ctx, c)
	}
}
