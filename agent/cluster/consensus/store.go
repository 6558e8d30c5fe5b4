package consensus

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// diskStore is the storage that raft-boltdb provides: the log and Raft's few persistent values.
type diskStore interface {
	raft.LogStore
	raft.StableStore
}

// Keys under which hashicorp/raft stores its persistent values.
const (
	keyCurrentTerm  = "CurrentTerm"
	keyLastVoteTerm = "LastVoteTerm"
	keyLastVoteCand = "LastVoteCand"
)

// logStore is a log store whose writes are guarded by the fence and timed.
type logStore struct {
	diskStore
	fence   *fence
	latency *diskLatency
	// snapshotTerm returns the term of the entry at index if a snapshot ends with that entry.
	snapshotTerm func(index uint64) (term uint64, ok bool)
}

// placeholderEntry is the type of an entry of which only the index and term are known. A follower
// compares those two. The entry is never applied, stored or sent.
const placeholderEntry raft.LogType = 0xff

// GetLog returns a placeholder for the last entry of the latest snapshot, which a follower that
// received the snapshot never stored. Otherwise, if the first entry after the snapshot is sent
// twice because its response was lost, the follower would not find the previous entry. It would
// reject that entry and all later ones until the leader takes another snapshot.
func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	err := s.diskStore.GetLog(index, l)
	if errors.Is(err, raft.ErrLogNotFound) {
		if term, ok := s.snapshotTerm(index); ok {
			*l = raft.Log{Index: index, Term: term, Type: placeholderEntry}
			return nil
		}
	}
	return err
}

func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s *logStore) StoreLogs(logs []*raft.Log) error {
	start := time.Now()
	err := s.fence.guard("append to raft.db", func() error { return s.diskStore.StoreLogs(logs) })
	// Writes that raised the fence do not represent the disk's normal latency.
	if d := time.Since(start); d < s.fence.stallLimit {
		s.latency.observe(d)
	}
	return err
}

// copyingCache caches copies of the entries. On the leader, an entry is part of its proposal, and would
// keep the command's result in memory, which may refer to a whole version of the state.
type copyingCache struct{ *raft.LogCache }

func (c copyingCache) StoreLogs(logs []*raft.Log) error {
	copies := make([]*raft.Log, len(logs))
	for i, l := range logs {
		copies[i] = new(*l)
	}
	return c.LogCache.StoreLogs(copies)
}

// compactBatch limits how many entries one transaction deletes, because appends wait for it. 2,000
// entries take about 10 ms.
const compactBatch = 2000

// DeleteRange deletes entries. Truncating a conflicting suffix is required for Raft's safety, so
// the fence guards it. Compacting a prefix may fail and be retried later.
func (s *logStore) DeleteRange(first, last uint64) error {
	if newest, err := s.diskStore.LastIndex(); err == nil && last < newest {
		for ; first <= last; first += compactBatch {
			if err := s.diskStore.DeleteRange(first, min(first+compactBatch-1, last)); err != nil {
				return err
			}
		}
		return nil
	}
	return s.fence.guard("truncate raft.db", func() error { return s.diskStore.DeleteRange(first, last) })
}

// stableStore stores the term and the vote, guarded by the fence. Its writes never return an error,
// because Raft panics if it cannot save its term. A write gives up only after the fence is sealed,
// when no message that depends on the unsaved term can leave the process.
type stableStore struct {
	diskStore
	fence *fence

	mu       sync.Mutex
	voteTerm uint64 // set by Raft, but not yet written
	hasVote  bool
}

// SetUint64 defers writing the term of a vote until its candidate is set. Raft saves the term first
// and the candidate second, so a crash in between would pair the new term with the old candidate
// (hashicorp/raft#661).
func (s *stableStore) SetUint64(key []byte, val uint64) error {
	if string(key) == keyLastVoteTerm {
		s.mu.Lock()
		s.voteTerm, s.hasVote = val, true
		s.mu.Unlock()
		return nil
	}
	// On startup, Raft saves the term that it has just read. Skipping that write leaves the
	// directory untouched until something changes.
	if old, err := s.diskStore.GetUint64(key); (err == nil && old == val) || (err != nil && val == 0) {
		return nil
	}
	s.save("save the term in raft.db", func() error { return s.diskStore.SetUint64(key, val) })
	return nil
}

// Set writes the candidate of a vote first and its term second. After a crash in between, the pair
// refers to a past term, in which no vote can be granted.
func (s *stableStore) Set(key, val []byte) error {
	s.save("save the vote in raft.db", func() error { return s.diskStore.Set(key, val) })
	if string(key) != keyLastVoteCand {
		return nil
	}
	s.mu.Lock()
	term, ok := s.voteTerm, s.hasVote
	s.hasVote = false
	s.mu.Unlock()
	if ok {
		s.save("save the vote in raft.db", func() error { return s.diskStore.SetUint64([]byte(keyLastVoteTerm), term) })
	}
	return nil
}

func (s *stableStore) save(operation string, write func() error) {
	// The error from a sealed fence is ignored; see the comment on stableStore.
	_ = s.fence.guard(operation, write)
}
