package agent

import (
	"context"
	"sync"
	"sync/atomic"

	"orch/fsm"
)

// IdentityStore is this node's place in a cluster: who it is there, on disk first.
type IdentityStore struct {
	Dir    *Dir
	Notify func()        // tells who follows the table: what this node answers follows from its place too
	joined chan struct{} // closed when it is in a cluster
	// Excluded: the cluster goes on without it.
	Excluded atomic.Bool
	// Transition is held by an init, a join and a recovery: one at a time.
	Transition sync.Mutex

	mu      sync.Mutex
	current Identity // zero until this node is in a cluster
}

func NewIdentityStore(f *Dir, notify func()) *IdentityStore {
	return &IdentityStore{Dir: f, Notify: notify, joined: make(chan struct{})}
}

// Restore takes the place that the folder has.
func (s *IdentityStore) Restore(id Identity) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = id
	close(s.joined)
}

// Save makes this node a member for good: identity on disk first.
func (s *IdentityStore) Save(id Identity) error {
	if err := s.Dir.SaveIdentity(id); err != nil {
		return err
	}
	s.Restore(id)
	s.Notify()
	return nil
}

// Update changes what this node knows itself by, on disk first.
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

// UpdateInMemory is amend where the disk takes no writes.
func (s *IdentityStore) UpdateInMemory(change func(*Identity)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.current)
}

func (s *IdentityStore) Get() Identity {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// ClusterID is empty until this node is in a cluster.
func (s *IdentityStore) ClusterID() string { return s.Get().ClusterID }

// InitialPeers are the nodes that it was told of when it joined.
func (s *IdentityStore) InitialPeers() []fsm.Node { return s.Get().Peers }

// Epoch is the recovery of the cluster that this node is of.
func (s *IdentityStore) Epoch() uint64 { return s.Get().Epoch }

// SetEpoch writes down which recovery this node is of.
func (s *IdentityStore) SetEpoch(epoch uint64) error {
	return s.Update(func(id *Identity) { id.Epoch, id.Recovering = epoch, 0 })
}

// WaitJoined waits for a cluster; it is false where ctx ends before.
func (s *IdentityStore) WaitJoined(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-s.joined:
		return true
	}
}
