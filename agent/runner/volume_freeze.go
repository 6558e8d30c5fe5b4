package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

// stateFrozen is specific to the runner. FreezeVolumes has paused the container, which counts as
// running: it is not killed instead of being stopped.
const stateFrozen = "frozen"

// settleInterval is how often a freeze checks whether starts and stops in progress have ended.
const settleInterval = 20 * time.Millisecond

// A container is paused in up to pauseAttempts attempts, pauseRetry apart. The runtime gives up if
// a process waits for the disk for too long, as those of a busy database do.
const (
	pauseAttempts = 10
	pauseRetry    = 100 * time.Millisecond
)

// Pauser is the part of an engine that FreezeVolumes needs.
type Pauser interface {
	// VolumeUsers returns the containers that have all the labels and mount one of dirs.
	VolumeUsers(ctx context.Context, labels map[string]string, dirs []string) ([]VolumeUser, error)
	Pause(ctx context.Context, id string) error
	Resume(ctx context.Context, id string) error
}

// Watchdog enforces deadlines even if this process dies.
type Watchdog interface {
	// WatchFreeze returns once the containers, which VolumeUsers finds by labels and dirs, are sure
	// to be resumed at the deadline. done is called after the attempt to resume them.
	WatchFreeze(ctx context.Context, labels map[string]string, dirs, ids []string, deadline time.Time) (done func(resumed bool), err error)
	// CheckLease returns an error if a volume needs a lease and this node has none.
	CheckLease(key string) error
	// StopReason returns why the container with this ID was stopped for an expired lease, or "".
	StopReason(id string) string
	// ForgetStop must be called before such a container starts again.
	ForgetStop(id string) error
}

// FreezeVolumes pauses every container of the cluster on this engine that mounts one of the volumes,
// and lets none start. It first waits for starts and stops in progress. After an error nothing stays
// paused.
//
// The containers are resumed when thaw is called, and at the deadline at the latest, even if this
// process dies. thaw returns nil only if all of them stayed paused until then and now run again.
// Later calls return the same result.
func (r *Runner) FreezeVolumes(ctx context.Context, keys []string, deadline time.Time) (thaw func() error, err error) {
	if r.cfg.Pauser == nil || r.cfg.Watchdog == nil {
		return nil, errors.New("this node cannot pause containers")
	}

	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()

	// Nodes that share a volume directory and an engine may all have users.
	fr := &freezer{Runner: r, labels: map[string]string{LabelCluster: r.cfg.ClusterID()}, deadline: deadline, done: func(bool) {}}
	for _, key := range keys {
		fr.dirs = append(fr.dirs, filepath.Join(r.cfg.VolumeDir, key))
	}

	if fr.freeze, err = r.gate.beginFreeze(ctx, keys); err != nil {
		return nil, err
	}
	if err := fr.pause(ctx); err != nil {
		return nil, fmt.Errorf("pause the containers of %s: %w", strings.Join(keys, ", "), errors.Join(err, fr.resume()))
	}

	end := sync.OnceValue(func() error { return errors.Join(fr.checkUnbroken(), fr.resume()) })
	timer := time.AfterFunc(time.Until(deadline), func() { end() })
	return func() error {
		timer.Stop()
		return end()
	}, nil
}

// freezer carries out one call of FreezeVolumes.
type freezer struct {
	*Runner
	freeze   *volumeFreeze
	labels   map[string]string
	dirs     []string
	deadline time.Time
	ids      []string // the containers to resume; one that was already paused stays so
	done     func(resumed bool)
}

func (fr *freezer) pause(ctx context.Context) error {
	users, err := fr.settledUsers(ctx)
	if err != nil {
		return err
	}

	var ids []string
	for _, u := range users {
		if !u.Paused {
			ids = append(ids, u.ID)
		}
	}

	if len(ids) > 0 {
		done, err := fr.cfg.Watchdog.WatchFreeze(ctx, fr.labels, fr.dirs, ids, fr.deadline)
		if err != nil {
			return err
		}
		fr.ids, fr.done = ids, done
	}

	if err := fr.forEach(ctx, fr.pauseContainer); err != nil {
		return err
	}

	fr.gate.markPaused(fr.freeze)
	return ctx.Err()
}

func (fr *freezer) pauseContainer(ctx context.Context, id string) error {
	for attempt := 1; ; attempt++ {
		// The engine would finish a canceled pause, possibly after the resume.
		err := fr.cfg.Pauser.Pause(context.WithoutCancel(ctx), id)
		if err == nil || attempt == pauseAttempts || !backoff.Sleep(ctx, pauseRetry) {
			return err
		}
	}
}

// settledUsers claims the users once none is starting or stopping.
func (fr *freezer) settledUsers(ctx context.Context) ([]VolumeUser, error) {
	for busy := ""; ; {
		starting := fr.gate.pendingStarts(fr.freeze) // before the listing, which then has all the others
		users, err := fr.cfg.Pauser.VolumeUsers(ctx, fr.labels, fr.dirs)
		if err != nil && (busy == "" || ctx.Err() == nil) {
			return nil, err
		}

		starting = slices.DeleteFunc(starting, func(name string) bool {
			return slices.ContainsFunc(users, func(u VolumeUser) bool { return u.Name == name })
		})
		switch {
		case err != nil:
		case len(starting) > 0:
			busy = starting[0]
		default:
			if busy = fr.gate.claim(fr.freeze, users); busy == "" {
				return users, nil
			}
		}

		if !backoff.Sleep(ctx, settleInterval) {
			return nil, fmt.Errorf("container %s is still starting, stopping or paused for another copy: %w", busy, ctx.Err())
		}
	}
}

func (fr *freezer) forEach(ctx context.Context, do func(ctx context.Context, id string) error) error {
	errs := make([]error, len(fr.ids))
	var wg sync.WaitGroup
	for i, id := range fr.ids {
		wg.Go(func() { errs[i] = do(ctx, id) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// checkUnbroken returns an error unless the users are still the paused ones.
func (fr *freezer) checkUnbroken() error {
	ctx, cancel := context.WithDeadline(context.Background(), fr.deadline)
	defer cancel()

	users, err := fr.cfg.Pauser.VolumeUsers(ctx, fr.labels, fr.dirs)
	if !time.Now().Before(fr.deadline) {
		return errors.New("the containers were resumed at the deadline, before the copy was complete")
	}
	if err != nil {
		return fmt.Errorf("check that the containers stayed paused: %w", err)
	}

	ran := fr.gate.resumedEarly(fr.freeze)
	for _, u := range users {
		if !u.Paused || !fr.freeze.pauses(u.ID) {
			ran = cmp.Or(ran, u.Name)
		}
	}

	for _, u := range fr.freeze.users {
		if !slices.ContainsFunc(users, func(now VolumeUser) bool { return now.ID == u.ID }) {
			return fsm.CauseCopyInterrupted.Errorf("container %s exited during the copy", u.Name)
		}
	}

	if ran != "" {
		return fsm.CauseCopyInterrupted.Errorf("container %s ran during the copy", ran)
	}

	return nil
}

func (fr *freezer) resume() error {
	err := fr.forEach(context.Background(), fr.cfg.Pauser.Resume)
	fr.done(err == nil)
	fr.gate.endFreeze(fr.freeze)
	fr.wake()
	return err
}

// markFrozen marks the containers that a listing, begun at the given time, shows as paused because
// of a freeze.
func (r *Runner) markFrozen(list []Container, listed time.Time) {
	for i, c := range list {
		if c.State == statePaused && r.FrozenSince(c.ID, listed) {
			list[i].State = stateFrozen
		}
	}
}
