package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/runner/engine"
	"orch/agent/storage/volumecopy"
	"orch/fsm"
	"orch/fsm/appspec"
)

// openStandbyRound is the source's side of a round of a standby copy.
func (nv *Volumes) openStandbyRound(ctx context.Context, target string, c api.CopyRequest) (func(context.Context, io.ReadWriteCloser), error) {
	run, err := nv.checkStandbyRound(ctx, target, c)
	if err != nil {
		return nil, err
	}

	key := cmp.Or(run.Of, c.Key)
	return func(ctx context.Context, stream io.ReadWriteCloser) {
		ctx, stop := nv.whileStandbyRuns(ctx, run.ID)
		defer stop()

		switch {
		case run.Method == appspec.StandbyDump:
			nv.abortStandby(ctx, run.ID, nv.sendDump(ctx, run.ID, key, stream))
		case c.Final:
			volumes := len(nv.views.Committed().StandbyRunOf(run.ID))
			nv.lastRounds.join(ctx, run.ID, key, stream, volumes, func(streams map[string]io.ReadWriteCloser) {
				nv.sendLastRound(ctx, run, streams)
			})
		default:
			_, _ = nv.copier.Send(ctx, stream, nv.Store.Path(key)) // the target reports a failure
		}
	}, nil
}

func (nv *Volumes) checkStandbyRound(ctx context.Context, target string, c api.CopyRequest) (run fsm.StandbyRun, err error) {
	wait, cancel := context.WithTimeout(ctx, volumeRequestTimeout)
	defer cancel()

	if c.Final && nv.views.WaitFor(wait, func(v *fsm.State) bool { return isReadyForLastRound(v, c.Move) }) != nil {
		return run, fmt.Errorf("%w: this node has not seen the freeze of copy %d yet", fsm.ErrVolumeConflict, c.Move)
	}

	v := nv.views.Committed()
	b, _ := v.BackupRecord(c.Key)
	_, checkpoint, awaited := v.AwaitingCheckpoint(c.Key)
	switch run = b.Run; {
	case run.ID != c.Move || run.From != nv.Store.Node || run.To != target:
		return run, fmt.Errorf("%w: %q is not being copied from %s to %s", api.ErrForbidden, c.Key, nv.Store.Node, target)
	case run.Method == appspec.StandbyDump:
		return run, nil
	case c.Arch != runtime.GOARCH:
		return run, fmt.Errorf("%w: data written on %s may not work on %s: add a node of the same architecture, or use backup.dump",
			fsm.ErrVolumeConflict, runtime.GOARCH, c.Arch)
	case run.Method == appspec.QuiesceStop && c.Final:
		err = nv.Runner.VolumeInUse(ctx, b.SourceKey())
	case run.Method == appspec.QuiesceStop: // it would fail the last round, after the service was stopped
		err = nv.Runner.OneOffUses(b.SourceKey())
	case awaited && checkpoint.BeforeRestore: // its later writes would be neither saved nor restored
		err = nv.Runner.OneOffUses(b.SourceKey())
	}
	if err != nil {
		return run, err
	}

	r, _ := v.Volume(b.SourceKey())
	if err := nv.Store.Open(v, r); err != nil {
		return run, fmt.Errorf("%w: %w", fsm.ErrVolumeConflict, err)
	}

	return run, nil
}

func (nv *Volumes) sendDump(ctx context.Context, id uint64, key string, stream io.ReadWriteCloser) error {
	defer context.AfterFunc(ctx, func() { stream.Close() })()
	out := &dumpOutput{to: stream}
	if err := nv.runDump(ctx, key, out); err != nil {
		return err
	}
	return nv.proposeUntilDecided(ctx, fsm.ConfirmStandby{ID: id, Node: nv.Store.Node, Bytes: out.bytes})
}

// lastRounds collects the streams of each copy's last round: one for each of its volumes.
type lastRounds struct {
	mu      sync.Mutex
	waiting map[uint64]*lastRound
}

type lastRound struct {
	streams map[string]io.ReadWriteCloser
	done    chan struct{}
}

// join adds the stream of a volume, and returns when the round or ctx has ended. The caller that
// brings the last stream runs send.
func (l *lastRounds) join(ctx context.Context, id uint64, key string, stream io.ReadWriteCloser, volumes int, send func(map[string]io.ReadWriteCloser)) {
	l.mu.Lock()
	if l.waiting == nil {
		l.waiting = map[uint64]*lastRound{}
	}
	if l.waiting[id] == nil {
		l.waiting[id] = &lastRound{map[string]io.ReadWriteCloser{}, make(chan struct{})}
	}

	round := l.waiting[id]
	round.streams[key] = stream

	complete := len(round.streams) == volumes
	if complete {
		delete(l.waiting, id)
	}
	l.mu.Unlock()

	if complete {
		defer close(round.done)
		send(round.streams)
		return
	}

	select {
	case <-round.done:
	case <-ctx.Done():
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.waiting, id)
	}
}

// freezeSignals coordinates the senders of a last round, one for each volume, with their common freeze.
type freezeSignals struct {
	ready  chan struct{} // gets a signal from each sender when its target is ready
	frozen chan struct{} // closed when the senders may read
	read   chan struct{} // gets a signal from each sender when it has read its volume
}

func newFreezeSignals(senders int) freezeSignals {
	return freezeSignals{
		ready:  make(chan struct{}, senders),
		frozen: make(chan struct{}),
		read:   make(chan struct{}, senders),
	}
}

// senderHooks returns the hooks that make a sender wait for the freeze before it reads.
func (s freezeSignals) senderHooks(ctx context.Context) volumecopy.SendHooks {
	return volumecopy.SendHooks{
		BeforeRead: func() error {
			s.ready <- struct{}{}
			return receiveSignals(ctx, s.frozen, 1)
		},
		AfterRead: func() { s.read <- struct{}{} },
	}
}

// sendLastRound sends all volumes of a copy within one freeze. The freeze begins when the target is
// ready for all of them, and ends when they have been read: the target syncs after that.
func (nv *Volumes) sendLastRound(ctx context.Context, run fsm.StandbyRun, streams map[string]io.ReadWriteCloser) {
	// The senders outlive a failure until its reason is committed, or the target would first see its streams break.
	sendCtx, stopSenders := context.WithCancelCause(ctx)
	defer stopSenders(nil)
	abort := func(err error) {
		nv.abortStandby(ctx, run.ID, err)
		stopSenders(err)
	}

	// The wait for the senders ends when one of them fails, or at the deadline.
	limit := time.Duration(run.Deadline-run.At) * time.Millisecond
	remaining := time.Duration(run.Deadline-nv.clock.Now()) * time.Millisecond
	deadline := time.Now().Add(min(limit, remaining))
	readCtx, failRead := context.WithCancelCause(ctx)
	defer failRead(nil)
	readCtx, cancel := context.WithDeadlineCause(readCtx, deadline, lastRoundTimeoutError(limit))
	defer cancel()

	signals := newFreezeSignals(len(streams))
	hooks := signals.senderHooks(sendCtx)
	var senders sync.WaitGroup
	defer senders.Wait()
	for key, stream := range streams {
		senders.Go(func() {
			if _, err := nv.copier.SendWithHooks(sendCtx, stream, nv.Store.Path(key), hooks); err != nil {
				failRead(fmt.Errorf("copy %s: %w", key, err))
			}
		})
	}

	if err := receiveSignals(readCtx, signals.ready, len(streams)); err != nil {
		abort(err)
		return
	}

	pausedMS, err := nv.whileFrozen(readCtx, run, slices.Sorted(maps.Keys(streams)), deadline, func() error {
		close(signals.frozen)
		return receiveSignals(readCtx, signals.read, len(streams))
	})
	if err != nil {
		abort(err)
		return
	}

	confirm := fsm.ConfirmStandby{ID: run.ID, Node: nv.Store.Node, PausedMS: pausedMS}
	if err := nv.proposeUntilDecided(ctx, confirm); err != nil {
		abort(err)
	}
}

func lastRoundTimeoutError(limit time.Duration) error {
	return fmt.Errorf("the last round did not finish within %s: too much changes, or there are too many files; "+
		"consider backup.dump", appspec.FormatDuration(limit.Round(time.Second)))
}

// whileFrozen runs f while nothing can write to the volumes, and returns how long (ms) it has paused
// their containers. With quiesce: stop, they have ended already and none may start.
func (nv *Volumes) whileFrozen(ctx context.Context, run fsm.StandbyRun, keys []string, deadline time.Time, f func() error) (int64, error) {
	if run.Method == appspec.QuiesceStop {
		return 0, f()
	}
	began := time.Now()
	thaw, err := nv.Runner.FreezeVolumes(ctx, keys, deadline)
	if err != nil {
		return 0, FreezeFailure(err)
	}
	err = f()
	thawErr := thaw()
	if err == nil {
		err = thawErr
	}
	return time.Since(began).Milliseconds(), err
}

// FreezeFailure returns the reason to record when containers could not be paused.
func FreezeFailure(err error) error {
	if errors.Is(err, engine.ErrNotFound) {
		return fsm.CauseCopyInterrupted.Errorf("a container was removed during the copy")
	}
	return fmt.Errorf("pause the containers: %w", err)
}

func receiveSignals(ctx context.Context, signals <-chan struct{}, count int) error {
	for range count {
		select {
		case <-signals:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
