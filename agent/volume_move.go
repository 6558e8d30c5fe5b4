package agent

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
	"orch/agent/volumecopy"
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
func (nv *nodeVolumes) receiveMoves(ctx context.Context) error {
	changed, unsubscribe := nv.views.Subscribe()
	defer unsubscribe()
	var receivers sync.WaitGroup
	defer receivers.Wait()
	active := map[uint64]context.CancelFunc{}
	for {
		v := nv.views.Committed()
		for id, cancel := range active {
			if len(v.MoveOf(id)) == 0 {
				cancel()
				delete(active, id)
			}
		}
		for _, r := range v.Volumes {
			if r.Move.To == nv.store.Node && active[r.Move.ID] == nil {
				moveCtx, cancel := context.WithCancel(ctx)
				active[r.Move.ID] = cancel
				receivers.Go(func() { nv.receiveMove(moveCtx, r.Move) })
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
func (nv *nodeVolumes) receiveMove(ctx context.Context, m fsm.VolumeMove) {
	err := nv.copyAndFinish(ctx, m)
	if err == nil || ctx.Err() != nil || errors.Is(err, fsm.ErrStale) {
		return
	}
	nv.log.Warn("volume move failed; the volume stays where it is", "move", m.ID, "reason", err)
	// The staged copy is deleted only when the state no longer names it.
	_ = nv.proposeUntilDecided(ctx, fsm.AbortMove{ID: m.ID, Node: nv.store.Node, Reason: fsm.ShortenReason(err.Error(), 0)})
}

func (nv *nodeVolumes) copyAndFinish(ctx context.Context, m fsm.VolumeMove) error {
	if err := nv.store.Stage(m.Incoming()); err != nil {
		return err
	}
	for round := 1; m.Phase == fsm.MoveCopying; round++ {
		began := time.Now()
		if _, err := nv.copyRound(ctx, m, false); err != nil {
			return err
		}
		if time.Since(began) < shortRound || round == maxLiveRounds {
			if err := nv.proposeUntilDecided(ctx, fsm.ReportMove{ID: m.ID, Node: nv.store.Node, Copied: true}); err != nil {
				return err
			}
			break
		}
	}
	if err := nv.views.WaitFor(ctx, func(v *fsm.State) bool { return v.MoveIdle(m.ID) }); err != nil {
		return err
	}
	copied, err := nv.copyRound(ctx, m, true)
	if err != nil {
		return err
	}
	if err := nv.store.Sync(m.Incoming()); err != nil {
		return err
	}
	return nv.proposeUntilDecided(ctx, fsm.FinishMove{ID: m.ID, Node: nv.store.Node, Copied: copied})
}

// copyRound copies each volume of a move once, and returns the keys of those that have a directory.
func (nv *nodeVolumes) copyRound(ctx context.Context, m fsm.VolumeMove, final bool) (copied []string, err error) {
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
		staged := nv.store.Staged(m.Incoming(), r.Key)
		stats, err := nv.copier.Receive(ctx, stream, staged, volumecopy.ReceiveOptions{
			StateDir: staged + ".state", Final: final, MinFree: nv.store.Reserve(),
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

func (nv *nodeVolumes) openCopy(ctx context.Context, r fsm.VolumeRecord, final bool) (io.ReadWriteCloser, error) {
	source, err := nv.peers.Client(r.Node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, openCopyTimeout)
	defer cancel()
	return source.OpenCopy(ctx, api.CopyRequest{Key: r.Key, Move: r.Move.ID, Final: final, Arch: runtime.GOARCH})
}

// reportProgress proposes the newest progress each interval, until stop is called.
func (nv *nodeVolumes) reportProgress(ctx context.Context, m fsm.VolumeMove, progress *atomic.Pointer[volumecopy.Stats]) (stop func()) {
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
				_ = nv.propose(ctx, fsm.ReportMove{ID: m.ID, Node: nv.store.Node, Bytes: s.Bytes, Total: s.TotalBytes})
			}
		}
	})
	return func() { cancel(); reporter.Wait() }
}

// proposeUntilDecided retries a command until the state has accepted or rejected it.
func (nv *nodeVolumes) proposeUntilDecided(ctx context.Context, c fsm.Command) error {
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

// OpenCopy implements api.VolumePeer. It is the source's side of a round.
func (nv *nodeVolumes) OpenCopy(ctx context.Context, target string, c api.CopyRequest) (func(context.Context, io.ReadWriteCloser), error) {
	wait, cancel := context.WithTimeout(ctx, volumeRequestTimeout)
	defer cancel()
	if nv.views.WaitFor(wait, func(v *fsm.State) bool { return v.Applied >= c.Move }) == nil && len(nv.views.Committed().StandbyRunOf(c.Move)) > 0 {
		return nv.openStandbyRound(ctx, target, c)
	}
	if err := nv.checkCopy(ctx, target, c); err != nil {
		return nil, err
	}
	return func(ctx context.Context, stream io.ReadWriteCloser) {
		if _, err := nv.copier.Send(ctx, stream, nv.store.Path(c.Key)); err != nil && ctx.Err() == nil {
			nv.log.Warn("failed to send a volume", "volume", c.Key, "to", target, "reason", err)
		}
	}, nil
}

func (nv *nodeVolumes) checkCopy(ctx context.Context, target string, c api.CopyRequest) error {
	if c.Arch != runtime.GOARCH {
		return fmt.Errorf("%w: data written on %s may not work on %s: if the data are portable, use 'orchctl volume export' and 'orchctl volume import'",
			fsm.ErrVolumeConflict, runtime.GOARCH, c.Arch)
	}
	// This node's own state has to show the phase, because its worker acts on that.
	wait, cancel := context.WithTimeout(ctx, volumeRequestTimeout)
	defer cancel()
	if nv.views.WaitFor(wait, func(v *fsm.State) bool { return len(v.MoveOf(c.Move)) > 0 && (!c.Final || v.MoveIdle(c.Move)) }) != nil {
		return fmt.Errorf("%w: this node has not seen that phase of move %d yet", fsm.ErrVolumeConflict, c.Move)
	}
	v := nv.views.Committed()
	r, _ := v.Volume(c.Key)
	if r.Node != nv.store.Node || r.Move.ID != c.Move || r.Move.To != target {
		return fmt.Errorf("%w: %q does not move from %s to %s", api.ErrForbidden, c.Key, nv.store.Node, target)
	}
	inUse := nv.worker.OneOffUses(c.Key) // would fail the last round, after the service was stopped
	if c.Final {
		inUse = nv.worker.VolumeInUse(ctx, c.Key)
	}
	if inUse != nil {
		return inUse
	}
	if err := nv.store.Open(v, r); err != nil {
		return fmt.Errorf("%w: %w", fsm.ErrVolumeConflict, err)
	}
	if _, err := os.Stat(nv.store.Path(c.Key)); errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w: %s has no directory yet", fsm.ErrNoSuchVolume, c.Key)
	}
	return nil
}
