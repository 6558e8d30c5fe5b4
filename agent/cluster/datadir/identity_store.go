package datadir

import (
	"context"
	"sync"
	"sync/atomic"

	"orch/fsm"
)

// IdentityStore holds this node's Identity in memory. It writes each change to disk first.
type IdentityStore struct {
	Dir    *Dir
	Notify func()        // wakes the state's subscribers, whose results also depend on the identity
	joined chan struct{} // closed once the node is in a cluster
	// Excluded is set when the cluster continues without this node.
	Excluded atomic.Bool
	// Transition is held during an init, an admission or a recovery, so that only one runs at a time.
	Transition sync.Mutex

	mu      sync.Mutex
	current Identity // zero until the node is in a cluster
}

// NewIdentityStore returns the store of a node that is not in a cluster yet.
func NewIdentityStore(dir *Dir, notify func()) *IdentityStore {
	return &IdentityStore{Dir: dir, Notify: notify, joined: make(chan struct{})}
}

// Restore sets an identity that is already on disk.
func (s *IdentityStore) Restore(id Identity) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = id
	close(s.joined)
}

// Save makes this node a cluster member.
func (s *IdentityStore) Save(id Identity) error {
	if err := s.Dir.SaveIdentity(id); err != nil {
		return err
	}
	s.Restore(id)
	s.Notify()
	return nil
}

// Update changes the identity on disk, and then in memory.
func (s *IdentityStore) Update(change func(*Identity)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := s.current
	change(&next)
	if err := s.Dir.SaveIdentity(next); err != nil {
		return err
	}
	s.current = next
	return nil
}

// UpdateInMemory is Update for when the disk is not writable.
func (s *IdentityStore) UpdateInMemory(change func(*Identity)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.current)
}

// Get returns the identity, which is zero until the node is in a cluster.
func (s *IdentityStore) Get() Identity {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// ClusterID returns "" until the node is in a cluster.
func (s *IdentityStore) ClusterID() string { return s.Get().ClusterID }

// InitialPeers returns the cluster's members at the time this node joined.
func (s *IdentityStore) InitialPeers() []fsm.Node { return s.Get().Peers }

// Epoch returns the recovery epoch of this node.
func (s *IdentityStore) Epoch() uint64 { return s.Get().Epoch }

// SetEpoch records a recovery epoch and clears the marker of a recovery in progress.
func (s *IdentityStore) SetEpoch(epoch uint64) error {
	return s.Update(func(id *Identity) { id.Epoch, id.Recovering = epoch, 0 })
}

// WaitJoined waits until the node is in a cluster. It returns false if ctx is done first.
func (s *IdentityStore) WaitJoined(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-s.joined:
		return true
	}
}
