package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/api"
	"orch/agent/storage/volumecopy"
	"orch/agent/storage/volumedir"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	// standbyReportInterval is the time between two reports of a standby copy's progress.
	standbyReportInterval = 2 * time.Second
	// slotRetry is the wait for a slot whose previous copy is still being read.
	slotRetry = 200 * time.Millisecond
)

var errStandbyEnded = errors.New("the standby copy has ended")

// receiveStandbys runs the target's side of each standby copy to this node, until ctx ends.
func (nv *Volumes) receiveStandbys(ctx context.Context) error {
	var receivers sync.WaitGroup
	defer receivers.Wait()
	var newest uint64 // IDs only grow
	startedAt := nv.views.Committed().Applied
	_ = nv.views.WaitFor(ctx, func(v *fsm.State) bool { // ends with ctx
		var started []uint64
		for _, b := range v.Backups {
			if run := b.Run; run.To == nv.Store.Node && run.ID > newest && !slices.Contains(started, run.ID) {
				started = append(started, run.ID)
				receivers.Go(func() { nv.receiveStandby(ctx, v, run, run.ID <= startedAt) })
			}
		}
		newest = slices.Max(append(started, newest))
		return false
	})
	return nil
}

// whileStandbyRuns returns a context that ends with a copy. stop must be called.
func (nv *Volumes) whileStandbyRuns(ctx context.Context, id uint64) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		_ = nv.views.WaitFor(ctx, func(v *fsm.State) bool { return len(v.StandbyRunOf(id)) == 0 }) // or ctx has ended
		cancel(errStandbyEnded)
	})
	return ctx, func() { cancel(nil); watcher.Wait() }
}

// abortStandby records why a copy has failed, unless it has ended or this node is shutting down.
func (nv *Volumes) abortStandby(ctx context.Context, id uint64, err error) {
	if err == nil || ctx.Err() != nil || errors.Is(err, fsm.ErrStale) {
		return
	}
	nv.log.Warn("standby copy failed; the last good copy stays", "copy", id, "reason", err)
	// If this is lost, the leader aborts the copy.
	_ = nv.proposeUntilDecided(ctx, fsm.AbortStandby{ID: id, Node: nv.Store.Node,
		Reason: fsm.ShortenReason(err.Error(), 0), Code: fsm.CauseCodeOf(err)})
}

// receiveStandby makes a copy and finishes it, or aborts it with the reason. resumed means that it
// began before this process did.
func (nv *Volumes) receiveStandby(ctx context.Context, v *fsm.State, run fsm.StandbyRun, resumed bool) {
	ctx, stop := nv.whileStandbyRuns(ctx, run.ID)
	defer stop()
	if resumed && (run.Method == appspec.StandbyDump || run.Phase != fsm.StandbyCopying) {
		err := fsm.CauseCopyInterrupted.Errorf("orchd on %s was restarted during the copy", nv.Store.Node)
		nv.abortStandby(ctx, run.ID, err)
		return
	}
	t := &standbyTarget{Volumes: nv, run: run, records: v.StandbyRunOf(run.ID)}
	nv.abortStandby(ctx, run.ID, t.receive(ctx, v.ClusterID))
}

// standbyTarget is the target's side of one copy. Its slices have an entry for each volume.
type standbyTarget struct {
	*Volumes
	run     fsm.StandbyRun
	records []fsm.BackupRecord
	slots   []*volumedir.StandbySlot
	bytes   []atomic.Int64
	active  atomic.Bool // there was progress since the last report
}

func (t *standbyTarget) receive(ctx context.Context, cluster string) error {
	t.bytes = make([]atomic.Int64, len(t.records))
	reportCtx, stopReports := context.WithCancel(ctx)
	var reporter sync.WaitGroup
	reporter.Go(func() { t.report(reportCtx) })
	defer func() { stopReports(); reporter.Wait() }()
	fill := t.fillSlots
	if t.run.Of != "" {
		fill = t.stageForPreview
	}
	if err := fill(ctx, cluster); err != nil {
		return err
	}
	finish := fsm.FinishStandby{ID: t.run.ID, Node: t.Store.Node}
	for i := range t.bytes {
		finish.Bytes = append(finish.Bytes, t.bytes[i].Load())
	}
	return t.proposeUntilDecided(ctx, finish)
}

// stageForPreview puts the copies where a move would, so that they become the preview's volumes by a
// rename.
func (t *standbyTarget) stageForPreview(ctx context.Context, _ string) error {
	if err := t.Store.Stage(t.run.Incoming()); err != nil {
		return err
	}
	if err := t.copyVolumes(ctx); err != nil {
		return err
	}
	return t.Store.Sync(t.run.Incoming())
}

// directories returns where the copy of a volume goes, and its volumecopy.ReceiveOptions.StateDir.
func (t *standbyTarget) directories(volume int) (dir, state string) {
	if t.run.Of == "" {
		return t.slots[volume].Dir(), t.slots[volume].StateDir()
	}
	dir = t.Store.Staged(t.run.Incoming(), t.records[volume].Key)
	return dir, dir + ".state"
}

// fillSlots releases the slots before the state names them, so that readers never find them locked.
func (t *standbyTarget) fillSlots(ctx context.Context, cluster string) error {
	for _, b := range t.records {
		slot, err := t.lockSlot(ctx, cluster, b)
		if err != nil {
			return err
		}
		defer slot.Release()
		t.slots = append(t.slots, slot)
	}

	if err := t.prepareRepairs(ctx); err != nil {
		return err
	}

	fill := t.copyVolumes
	if t.run.Method == appspec.StandbyDump {
		fill = t.copyDump
	}
	if err := fill(ctx); err != nil {
		return err
	}

	for _, slot := range t.slots {
		if err := slot.Complete(t.run.ID); err != nil {
			return err
		}
	}

	return nil
}

func (t *standbyTarget) lockSlot(ctx context.Context, cluster string, b fsm.BackupRecord) (*volumedir.StandbySlot, error) {
	for {
		slot, err := t.tryLockSlot(cluster, b)
		if !errors.Is(err, volumedir.ErrBusy) {
			return slot, err
		}
		t.active.Store(true) // an upload or a restore is reading the copy before the last
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(slotRetry):
		}
	}
}

func (t *standbyTarget) tryLockSlot(cluster string, b fsm.BackupRecord) (*volumedir.StandbySlot, error) {
	if err := t.Store.KeepStandby(cluster, b); err != nil {
		return nil, err
	}
	return t.Store.WriteStandby(cluster, b.Key, b.Run)
}

func (t *standbyTarget) report(ctx context.Context) {
	tick := time.NewTicker(standbyReportInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if !t.active.Swap(false) {
			continue
		}
		report := fsm.ReportStandby{ID: t.run.ID, Node: t.Store.Node}
		for i := range t.bytes {
			report.Bytes += t.bytes[i].Load()
		}
		_ = t.propose(ctx, report) // a lost report is replaced by the next
	}
}

func (t *standbyTarget) setProgress(volume int, bytes int64) {
	t.bytes[volume].Store(bytes)
	t.active.Store(true)
}

func (t *standbyTarget) copyVolumes(ctx context.Context) error {
	var previous time.Duration
	for round := 1; round <= maxLiveRounds; round++ {
		began := time.Now()
		for i := range t.records {
			if err := t.copyVolume(ctx, i, liveRound); err != nil {
				return err
			}
		}

		took := time.Since(began)
		stoppedImproving := round > 1 && took > previous*3/4
		if took < shortRound || stoppedImproving { // another round would not shorten the freeze
			break
		}
		previous = took
	}

	if err := t.proposeUntilDecided(ctx, fsm.ReportStandby{ID: t.run.ID, Node: t.Store.Node, Copied: true}); err != nil {
		return err
	}
	if err := t.views.WaitFor(ctx, func(v *fsm.State) bool { return isReadyForLastRound(v, t.run.ID) }); err != nil {
		return err
	}

	// The source reads all volumes in one freeze, which must not include the sync of any of them.
	g, roundCtx := errgroup.WithContext(ctx)
	for i := range t.records {
		g.Go(func() error { return t.copyVolume(roundCtx, i, finalRound) })
	}

	if err := g.Wait(); err != nil {
		return err
	}

	_, err := t.awaitConfirmation(ctx)
	return err
}

// isReadyForLastRound reports whether a copy is frozen and, with quiesce: stop, all its containers
// have ended.
func isReadyForLastRound(v *fsm.State, id uint64) bool {
	records := v.StandbyRunOf(id)
	return len(records) > 0 && !slices.ContainsFunc(records, func(b fsm.BackupRecord) bool {
		return b.Run.Phase != fsm.StandbyFrozen || (b.Run.Method == appspec.QuiesceStop && !v.VolumeIdle(b.SourceKey()))
	})
}

func (t *standbyTarget) awaitConfirmation(ctx context.Context) (run fsm.StandbyRun, err error) {
	err = t.views.WaitFor(ctx, func(v *fsm.State) bool {
		b, _ := v.BackupRecord(t.records[0].Key)
		run = b.Run
		return run.ID == t.run.ID && run.Phase == fsm.StandbySyncing
	})
	return run, err
}

func (t *standbyTarget) open(ctx context.Context, key string, kind roundKind) (stream io.ReadWriteCloser, err error) {
	source, err := t.peers.Client(t.run.From)
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, openCopyTimeout)
		defer cancel()
		stream, err = source.OpenCopy(ctx, api.CopyRequest{
			Key: key, Move: t.run.ID, Final: kind == finalRound, Arch: runtime.GOARCH,
		})
	}
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", t.run.From, err)
	}
	return stream, nil
}

func (t *standbyTarget) copyVolume(ctx context.Context, i int, kind roundKind) error {
	key := t.records[i].Key
	stream, err := t.open(ctx, key, kind)
	if err != nil {
		return err
	}

	final := kind == finalRound
	dir, state := t.directories(i)
	stats, err := t.copier.Receive(ctx, stream, dir, volumecopy.ReceiveOptions{
		StateDir: state, Final: final, MinFree: t.Store.Reserve(),
		Checksums: t.run.Of == "",
		Progress:  func(s volumecopy.Stats) { t.setProgress(i, s.Bytes) },
	})
	if err != nil {
		return fmt.Errorf("copy %s: %w", key, err)
	}

	t.setProgress(i, stats.Bytes)
	t.log.Debug("standby round copied", "volume", key, "from", t.run.From, "final", final, "files", stats.Files, "sent", stats.SentBytes)
	return nil
}

// copyDump stores the output of a dump. The end of the stream proves nothing: the dump is complete
// only if the source has confirmed it with the same size.
func (t *standbyTarget) copyDump(ctx context.Context) error {
	slot := t.slots[0]
	if err := errors.Join(os.RemoveAll(slot.StateDir()), os.RemoveAll(slot.Dir())); err != nil {
		return err
	}

	// A dump has no rounds: liveRound means only that this is not a final one.
	stream, err := t.open(ctx, t.records[0].Key, liveRound)
	if err != nil {
		return err
	}
	defer stream.Close()
	defer context.AfterFunc(ctx, func() { stream.Close() })()

	size, err := checkedCopy(slot).StoreStream(stream, fsm.DumpFile, t.Store.Reserve(),
		func(bytes int64) { t.setProgress(0, bytes) })
	if err != nil {
		return fmt.Errorf("store the dump: %w", err)
	}

	// The source closes the stream after it has committed the result.
	wait, cancel := context.WithTimeout(ctx, openCopyTimeout)
	defer cancel()

	if run, err := t.awaitConfirmation(wait); err != nil || run.Bytes != size {
		return fmt.Errorf("the dump from %s was cut off after %d bytes", t.run.From, size)
	}

	return nil
}
