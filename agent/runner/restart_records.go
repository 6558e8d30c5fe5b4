package runner

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"orch/agent/lib/disk"
	"orch/agent/runner/engine"
)

const recordSuffix = ".json"

// containerRecord is what a node knows about a container that may start again. Labels cannot hold that, because
// they never change. A container without a record is replaced.
type containerRecord struct {
	Service string `json:"service"`
	Number  int    `json:"number"`
	// Identity is what must be unchanged for it to start again; see Runner.identityOf.
	Identity string `json:"identity"`
	// Synced is set once the container and its directory in FilesDir are on disk.
	Synced bool `json:"synced,omitempty"`

	Run containerRun `json:"run"`

	// FailedStarts counts the runs before this one that have failed in a row. The first began at FailingSince.
	FailedStarts int       `json:"failed_starts,omitempty"`
	FailingSince time.Time `json:"failing_since,omitzero"`
	// Killed is set from when orch kills a run that had succeeded until another one succeeds.
	Killed bool `json:"killed,omitempty"`
	// Proven is set once any run has succeeded.
	Proven bool `json:"proven,omitempty"`
}

// containerRun is a container's latest run.
type containerRun struct {
	// Created and Generation are those of the row that it runs for. They take precedence over the labels.
	Created    uint64    `json:"created"`
	Generation uint64    `json:"generation"`
	Boot       string    `json:"boot"`
	Started    time.Time `json:"started"`
	// Restarted is set unless it is the first run.
	Restarted bool `json:"restarted,omitempty"`
	// Leaderless is set if it shares its generation with the run before, so that the row says nothing about it.
	Leaderless bool `json:"leaderless,omitempty"`

	Succeeded bool `json:"succeeded,omitempty"`
	// Ended is set once its exit has been reported and its crash log saved.
	Ended bool `json:"ended,omitempty"`
	// EndedWell is set if it was stopped as planned, or has done its work; see Runner.hasDoneItsWork.
	EndedWell bool `json:"ended_well,omitempty"`
}

func (run containerRun) version() rowVersion { return rowVersion{run.Created, run.Generation} }

// recordStore holds the records by container ID, and has a file for each.
type recordStore struct {
	dir     string
	writing sync.Mutex // held while files are changed

	mu      sync.Mutex
	records map[string]containerRecord
	unsaved map[string]bool // the file differs from the record, or has none
}

// openRecordStore skips files that it cannot read, which only costs their containers a restart.
func openRecordStore(dir string) *recordStore {
	rs := &recordStore{dir: dir, records: map[string]containerRecord{}, unsaved: map[string]bool{}}

	entries, _ := os.ReadDir(dir) // it exists only once there has been a record
	for _, e := range entries {
		id, isRecord := strings.CutSuffix(e.Name(), recordSuffix)
		content, err := os.ReadFile(filepath.Join(dir, e.Name()))

		var record containerRecord
		if isRecord && err == nil && json.Unmarshal(content, &record) == nil {
			rs.records[id] = record
		}
	}
	return rs
}

func (rs *recordStore) get(id string) (containerRecord, bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	record, ok := rs.records[id]
	return record, ok
}

func (rs *recordStore) all() map[string]containerRecord {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return maps.Clone(rs.records)
}

func (rs *recordStore) put(id string, record containerRecord) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.records[id] = record
	rs.unsaved[id] = true
}

// update changes a record if it exists.
func (rs *recordStore) update(id string, change func(*containerRecord)) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if record, ok := rs.records[id]; ok {
		change(&record)
		rs.records[id] = record
		rs.unsaved[id] = true
	}
}

func (rs *recordStore) remove(id string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	delete(rs.records, id)
	rs.unsaved[id] = true
}

func (rs *recordStore) unsavedIDs() []string {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return slices.Collect(maps.Keys(rs.unsaved))
}

func (rs *recordStore) saveChanged() (err error) {
	for _, id := range rs.unsavedIDs() {
		err = errors.Join(err, rs.save(id))
	}
	return err
}

// save makes the file of a container match its record.
func (rs *recordStore) save(id string) error {
	rs.writing.Lock()
	defer rs.writing.Unlock()

	rs.mu.Lock()
	record, exists := rs.records[id]
	delete(rs.unsaved, id)
	rs.mu.Unlock()

	var err error
	if exists {
		err = rs.write(id, record)
	} else if err = os.Remove(rs.path(id)); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}

	if err != nil {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		rs.unsaved[id] = true
	}
	return err
}

func (rs *recordStore) path(id string) string { return filepath.Join(rs.dir, id+recordSuffix) }

func (rs *recordStore) write(id string, record containerRecord) error {
	content, err := json.Marshal(record)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(rs.dir, 0o700); err != nil {
		return err
	}
	return disk.WriteAtomically(rs.path(id), content)
}

// describeRuns gives the listed containers that have started again the version and the time of their latest run.
func (rs *recordStore) describeRuns(list []Container) {
	for i, c := range list {
		if record, _ := rs.get(c.ID); record.Run.Restarted {
			run := record.Run
			list[i].Restart = engine.Restart{At: run.Started, Created: run.Created, Generation: run.Generation}
		}
	}
}

// lastStart returns about when the latest run of a container began.
func lastStart(c Container) time.Time {
	if c.Restart.At.IsZero() {
		return c.Created
	}
	return c.Restart.At
}
