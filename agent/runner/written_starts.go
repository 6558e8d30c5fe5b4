package runner

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"orch/agent/lib/disk"
	"orch/agent/runner/engine"
	"orch/agent/runner/written"
	"orch/fsm"
	"orch/fsm/appspec"
)

// What a container writes while it starts is not worth keeping. The engine knows when a start began, but not when the
// container became healthy, and the row knows only its latest change. So the node records that.

const (
	// startRecordRetry is the wait after a start could not be recorded.
	startRecordRetry = 10 * time.Second
	// maxStartLag is how long the engine may take to note the start of a process, and minStartLag is assumed if the
	// end of the previous run is unknown.
	maxStartLag = time.Minute
	minStartLag = time.Second
	// newRecordAge is how long a record may belong to a container that a listing lacks.
	newRecordAge = time.Minute
)

// startRecord is a file in Config.StartsDir, which has the ID of its container as its name.
type startRecord struct {
	FirstHealthy time.Time `json:"first_healthy"`
	// Started is the engine's time for the latest start that became healthy. Its writes lie between Began and Healthy.
	Started time.Time `json:"started"`
	Began   time.Time `json:"began"`
	Healthy time.Time `json:"healthy"`
	// Layer is that of engine.FileLocations, which an engine may not know once the container has stopped.
	Layer string `json:"layer,omitempty"`
}

// startTracker is the runner's state for recording starts.
type startTracker struct {
	writing sync.Mutex // held while records are changed

	mu   sync.Mutex
	seen map[rowKey]*seenStart
}

// seenStart is what this process has seen of a row's current generation.
type seenStart struct {
	version rowVersion
	// wasStarting is set if it was not healthy yet, so that healthyAt is when it became so.
	wasStarting bool
	healthyAt   time.Time
	isRecorded  bool // or it is being recorded
	notBefore   time.Time
	// restarted is the time of the recorded start. Without a leader, a generation may have several.
	restarted time.Time
}

// needsStartRecord includes the Compose services of 1.0.0, whose next apply names their mounts.
func needsStartRecord(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	marks := sv.RevisionOf(row).Marks
	hasMounts := marks.UnsavedMounts != "" || sv.Newest().Marks.UnsavedMounts != ""
	return (marks.HasUnknownMounts() || hasMounts) && checksWrittenFiles(v, sv)
}

// observeStarts records, in the background, each start that has become healthy.
func (r *Runner) observeStarts(ctx context.Context, snap passSnapshot) {
	if r.cfg.FileFinder == nil {
		return
	}

	t := &r.startTracker
	t.mu.Lock()
	defer t.mu.Unlock()

	maps.DeleteFunc(t.seen, func(k rowKey, seen *seenStart) bool { return seen.version != versionOfRow(snap.row(k)) })
	for k, row := range snap.rows {
		sv, _ := snap.view.Service(row.Service)
		if !needsStartRecord(snap.view, sv, row) {
			continue
		}

		if t.seen[k] == nil {
			t.seen[k] = &seenStart{version: versionOfRow(&row)}
		}
		r.observeStart(ctx, t.seen[k], sv, row, snap)
	}
}

// observeStart handles one row. The caller holds r.startTracker.mu.
func (r *Runner) observeStart(
	ctx context.Context, seen *seenStart, sv fsm.Service, row fsm.Container, snap passSnapshot,
) {
	if !sv.IsReady(row) || row.UnpassedCheck() == fsm.CauseCheckPending {
		hasFailedSince := row.WasHealthy && !row.Status
		seen.wasStarting = seen.wasStarting || !hasFailedSince
		return
	}
	if seen.wasStarting && seen.healthyAt.IsZero() {
		seen.healthyAt = snap.now
	}

	current, _, _ := planInput{row: &row, present: snap.present[rowKey{row.Service, row.Number}]}.splitContainers()
	if current == nil || !isAlive(*current) || snap.now.Before(seen.notBefore) {
		return
	}
	if seen.isRecorded && seen.restarted.Equal(current.Restart.At) {
		return
	}

	seen.isRecorded, seen.restarted = true, current.Restart.At
	healthyAt := seen.healthyAt
	r.ops.Go(func() {
		err := r.recordStart(ctx, current.ID, func(started time.Time) time.Time {
			if healthyAt.After(started) {
				return healthyAt
			}
			return estimateHealthy(started, row, sv.SpecOf(row))
		})
		if err == nil || ctx.Err() != nil {
			r.sweepStartRecords(ctx, snap.now)
			return
		}

		r.log.Warn("failed to record the start of a container, retrying", "container", current.Name, "reason", err)
		r.startTracker.mu.Lock()
		defer r.startTracker.mu.Unlock()
		seen.isRecorded, seen.notBefore = false, time.Now().Add(startRecordRetry)
	})
}

// estimateHealthy returns when a container became healthy while this process was not watching. The row may have
// failed and recovered since then.
func estimateHealthy(started time.Time, row fsm.Container, spec appspec.Spec) time.Time {
	took := min(time.UnixMilli(row.Since).Sub(started), time.Since(started), time.Duration(spec.Health.StartTimeout))
	return started.Add(max(took, 0))
}

// recordStart records the latest start of a container, unless that has been done.
func (r *Runner) recordStart(ctx context.Context, id string, healthyAfter func(started time.Time) time.Time) error {
	found, err := r.cfg.FileFinder.LocateFiles(ctx, id)
	if errors.Is(err, engine.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}

	r.startTracker.writing.Lock()
	defer r.startTracker.writing.Unlock()

	earlier := r.readStartRecord(id)
	if earlier.Started.Equal(found.Started) {
		return nil
	}

	record := startRecord{FirstHealthy: earlier.FirstHealthy, Started: found.Started, Began: beginOfStart(found),
		Healthy: healthyAfter(found.Started), Layer: found.Layer}
	if record.FirstHealthy.IsZero() {
		record.FirstHealthy = record.Healthy
	}

	content, err := json.Marshal(record)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(r.cfg.StartsDir, 0o700); err != nil {
		return err
	}
	return disk.WriteAtomically(filepath.Join(r.cfg.StartsDir, id), content)
}

// beginOfStart returns a time between the last write of the previous run and the first one of the latest.
func beginOfStart(found engine.FileLocations) time.Time {
	if lag := found.Started.Sub(found.Finished); lag >= 0 {
		return found.Started.Add(-min(lag, maxStartLag))
	}
	return found.Started.Add(-minStartLag)
}

// readStartRecord returns the zero record if a container has none that can be read.
func (r *Runner) readStartRecord(id string) (record startRecord) {
	content, err := os.ReadFile(filepath.Join(r.cfg.StartsDir, id))
	if err != nil || json.Unmarshal(content, &record) != nil {
		return startRecord{}
	}
	return record
}

// sweepStartRecords removes the records of containers that are gone. One that is left goes with the next sweep.
// A kept container still needs its record, and the snapshot of a pass lacks such containers.
func (r *Runner) sweepStartRecords(ctx context.Context, now time.Time) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()

	containers, err := r.engine.List(ctx, r.nodeLabels())
	if err != nil {
		return
	}

	exists := map[string]bool{}
	for _, c := range containers {
		exists[c.ID] = true
	}

	entries, _ := os.ReadDir(r.cfg.StartsDir)
	for _, e := range entries {
		if exists[e.Name()] {
			continue
		}
		if info, err := e.Info(); err == nil && now.Sub(info.ModTime()) > newRecordAge {
			_ = os.Remove(filepath.Join(r.cfg.StartsDir, e.Name()))
		}
	}
}

// starts returns the starts of a container. One without a record has taken as long as its spec allows.
func (record startRecord) starts(found engine.FileLocations, spec appspec.Spec) written.Starts {
	longest := time.Duration(spec.Health.StartTimeout)
	starts := written.Starts{
		Created: found.Created, FirstHealthy: record.FirstHealthy,
		Latest:   []written.Start{{Began: record.Began, Healthy: record.Healthy}},
		HasCheck: spec.Health.Type != appspec.HealthNone,
	}

	if record.FirstHealthy.IsZero() {
		starts.FirstHealthy = found.Created.Add(longest)
	}
	if !record.Started.Equal(found.Started) {
		unfinished := written.Start{Began: beginOfStart(found), Healthy: found.Started.Add(longest)}
		starts.Latest = append(starts.Latest, unfinished)
	}
	return starts
}
