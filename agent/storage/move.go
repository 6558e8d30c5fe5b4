package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/storage/volumecopy"
	"orch/fsm"
)

const (
	// maxLiveRounds bounds the rounds that are copied while the containers run. They end early once
	// a round takes less than shortRound, because the final round will then be as short.
	maxLiveRounds = 4
	shortRound    = time.Second
	// progressInterval is the time between two reports of a copy's progress.
	progressInterval = time.Second
	// moveProposalRetry is the wait for a new leader.
	moveProposalRetry = 200 * time.Millisecond
	// openCopyTimeout bounds the source's checks before a round.
	openCopyTimeout = 15 * time.Second
)

// receiveMoves runs the target's side of each move to this node, until the move or ctx ends.
func (nv *Volumes) receiveMoves(ctx context.Context) error {
	return runReceivers(ctx, nv.views, nv.receiveMove, func(v *fsm.State) map[uint64]fsm.VolumeMove {
		moves := map[uint64]fsm.VolumeMove{}
		for _, r := range v.Volumes {
			if _, seen := moves[r.Move.ID]; !seen && r.Move.To == nv.Store.Node {
				moves[r.Move.ID] = r.Move
			}
		}
		return moves
	})
}

// runReceivers calls receive once for each ID that incoming returns, and cancels it when the ID is
// gone. It returns when ctx is done and all calls have ended.
func runReceivers[T any](ctx context.Context, views *cluster.Views, receive func(context.Context, T), incoming func(*fsm.State) map[uint64]T) error {
	changed, unsubscribe := views.Subscribe()
	defer unsubscribe()

	var receivers sync.WaitGroup
	defer receivers.Wait()

	active := map[uint64]context.CancelFunc{}
	for {
		wanted := incoming(views.Committed())
		for id, cancel := range active {
			if _, ok := wanted[id]; !ok {
				cancel()
				delete(active, id)
			}
		}

		for id, transfer := range wanted {
			if active[id] == nil {
				receiveCtx, cancel := context.WithCancel(ctx)
				active[id] = cancel
				receivers.Go(func() { receive(receiveCtx, transfer) })
			}
		}

		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// receiveMove copies the volumes of a move and finishes it, or aborts it with the reason. After a
// restart it continues with what is staged.
func (nv *Volumes) receiveMove(ctx context.Context, m fsm.VolumeMove) {
	err := nv.copyAndFinish(ctx, m)
	if err == nil || ctx.Err() != nil || errors.Is(err, fsm.ErrStale) {
		return
	}
	nv.log.Warn("volume move failed; the volume stays where it is", "move", m.ID, "reason", err)
	// The staged copy is deleted only when the state no longer names it.
	_ = nv.proposeUntilDecided(ctx, fsm.AbortMove{ID: m.ID, Node: nv.Store.Node, Reason: fsm.ShortenReason(err.Error(), 0)})
}

func (nv *Volumes) copyAndFinish(ctx context.Context, m fsm.VolumeMove) error {
	if err := nv.Store.Stage(m.Incoming()); err != nil {
		return err
	}

	for round := 1; m.Phase == fsm.MoveCopying; round++ {
		began := time.Now()
		if _, err := nv.copyRound(ctx, m, liveRound); err != nil {
			return err
		}

		if time.Since(began) < shortRound || round == maxLiveRounds {
			if err := nv.proposeUntilDecided(ctx, fsm.ReportMove{ID: m.ID, Node: nv.Store.Node, Copied: true}); err != nil {
				return err
			}
			break
		}
	}

	if err := nv.views.WaitFor(ctx, func(v *fsm.State) bool { return v.MoveIdle(m.ID) }); err != nil {
		return err
	}

	copied, err := nv.copyRound(ctx, m, finalRound)
	if err != nil {
		return err
	}
	if err := nv.Store.Sync(m.Incoming()); err != nil {
		return err
	}

	return nv.proposeUntilDecided(ctx, fsm.FinishMove{ID: m.ID, Node: nv.Store.Node, Copied: copied})
}

// roundKind tells whether containers may still write to a volume during a round of copying.
type roundKind int

const (
	liveRound roundKind = iota
	finalRound
)

// copyRound copies each volume of a move once, and returns the keys of those that have a directory.
func (nv *Volumes) copyRound(ctx context.Context, m fsm.VolumeMove, kind roundKind) (copied []string, err error) {
	final := kind == finalRound
	var progress atomic.Pointer[volumecopy.Stats]
	defer nv.reportProgress(ctx, m, &progress)()

	for _, r := range nv.views.Committed().MoveOf(m.ID) {
		stream, err := nv.openCopy(ctx, r, final)
		if errors.Is(err, fsm.ErrNoSuchVolume) { // no container has run on it yet
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("node %s: %w", r.Node, err)
		}

		staged := nv.Store.Staged(m.Incoming(), r.Key)
		stats, err := nv.copier.Receive(ctx, stream, staged, volumecopy.ReceiveOptions{
			StateDir: staged + ".state", Final: final, MinFree: nv.Store.Reserve(),
			Progress: func(s volumecopy.Stats) { progress.Store(&s) },
		})
		if err != nil {
			return nil, fmt.Errorf("copy %s: %w", r.Key, err)
		}

		nv.log.Info("volume copied", "volume", r.Key, "from", r.Node, "final", final, "files", stats.Files, "bytes", stats.Bytes,
			"sent", stats.SentBytes)
		copied = append(copied, r.Key)
	}

	return copied, nil
}

func (nv *Volumes) openCopy(ctx context.Context, r fsm.VolumeRecord, final bool) (io.ReadWriteCloser, error) {
	source, err := nv.peers.Client(r.Node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, openCopyTimeout)
	defer cancel()
	return source.OpenCopy(ctx, api.CopyRequest{Key: r.Key, Move: r.Move.ID, Final: final, Arch: runtime.GOARCH})
}

// reportProgress proposes the newest progress each interval, until stop is called.
func (nv *Volumes) reportProgress(ctx context.Context, m fsm.VolumeMove, progress *atomic.Pointer[volumecopy.Stats]) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var reporter sync.WaitGroup
	reporter.Go(func() {
		tick := time.NewTicker(progressInterval)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if s := progress.Swap(nil); s != nil { // a lost report is replaced by the next
				_ = nv.propose(ctx, fsm.ReportMove{ID: m.ID, Node: nv.Store.Node, Bytes: s.Bytes, Total: s.TotalBytes})
			}
		}
	})
	return func() { cancel(); reporter.Wait() }
}

// proposeUntilDecided retries a command until the state has accepted or rejected it.
func (nv *Volumes) proposeUntilDecided(ctx context.Context, c fsm.Command) error {
	for {
		err := nv.propose(ctx, c)
		if err == nil || errors.Is(err, fsm.ErrStale) || errors.Is(err, fsm.ErrVolumeConflict) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(moveProposalRetry):
		}
	}
}

// OpenCopy implements server.VolumePeer. It is the source's side of a round.
func (nv *Volumes) OpenCopy(ctx context.Context, target string, c api.CopyRequest) (func(context.Context, io.ReadWriteCloser), error) {
	wait, cancel := context.WithTimeout(ctx, volumeRequestTimeout)
	defer cancel()
	if nv.views.WaitFor(wait, func(v *fsm.State) bool { return v.Applied >= c.Move }) == nil && len(nv.views.Committed().StandbyRunOf(c.Move)) > 0 {
		return nv.openStandbyRound(ctx, target, c)
	}
	if err := nv.checkCopy(ctx, target, c); err != nil {
		return nil, err
	}
	return func(ctx context.Context, stream io.ReadWriteCloser) {
		if _, err := nv.copier.Send(ctx, stream, nv.Store.Path(c.Key)); err != nil && ctx.Err() == nil {
			nv.log.Warn("failed to send a volume", "volume", c.Key, "to", target, "reason", err)
		}
	}, nil
}

func (nv *Volumes) checkCopy(ctx context.Context, target string, c api.CopyRequest) error {
	if c.Arch != runtime.GOARCH {
		return fmt.Errorf("%w: data written on %s may not work on %s: if the data are portable, use 'orchctl volume export' and 'orchctl volume import'",
			fsm.ErrVolumeConflict, runtime.GOARCH, c.Arch)
	}

	// This node's own state has to show the phase, because its runner acts on that.
	wait, cancel := context.WithTimeout(ctx, volumeRequestTimeout)
	defer cancel()

	if nv.views.WaitFor(wait, func(v *fsm.State) bool { return len(v.MoveOf(c.Move)) > 0 && (!c.Final || v.MoveIdle(c.Move)) }) != nil {
		return fmt.Errorf("%w: this node has not seen that phase of move %d yet", fsm.ErrVolumeConflict, c.Move)
	}

	v := nv.views.Committed()
	r, _ := v.Volume(c.Key)
	if r.Node != nv.Store.Node || r.Move.ID != c.Move || r.Move.To != target {
		return fmt.Errorf("%w: %q does not move from %s to %s", api.ErrForbidden, c.Key, nv.Store.Node, target)
	}

	inUse := nv.Runner.OneOffUses(c.Key) // would fail the last round, after the service was stopped
	if c.Final {
		inUse = nv.Runner.VolumeInUse(ctx, c.Key)
	}

	if inUse != nil {
		return inUse
	}
	if err := nv.Store.Open(v, r); err != nil {
		return fmt.Errorf("%w: %w", fsm.ErrVolumeConflict, err)
	}
	if _, err := os.Stat(nv.Store.Path(c.Key)); errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w: %s has no directory yet", fsm.ErrNoSuchVolume, c.Key)
	}

	return nil
}
