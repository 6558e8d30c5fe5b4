package fsm

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
)

// Store holds the current state, applies commands in log order, and notifies readers. One goroutine
// (Raft's) applies commands; any number may read.
type Store struct {
	current atomic.Pointer[State]
	pace    Pacer

	mu          sync.Mutex
	advance     chan struct{} // closed and replaced at each apply
	subscribers map[chan struct{}]struct{}
	fatal       error
}

// NewStore returns a store with an empty state.
func NewStore() *Store { return NewPacedStore(func(_ int, signal func()) { signal() }) }

// A Pacer is called after each change, with the number of services. It calls signal, which wakes the subscribers, at
// once or later. Several changes may share a call.
type Pacer func(services int, signal func())

// NewPacedStore is NewStore with a Pacer.
func NewPacedStore(pace Pacer) *Store {
	s := &Store{pace: pace, advance: make(chan struct{}), subscribers: map[chan struct{}]struct{}{}}
	s.current.Store(&State{})
	return s
}

// View returns the newest state. It never blocks.
func (s *Store) View() *State { return s.current.Load() }

// Apply decodes and applies one log entry, and returns the command's result or error. An entry that
// cannot be decoded stops the store; see Fatal.
func (s *Store) Apply(index, term uint64, data []byte) any {
	if err := s.Fatal(); err != nil {
		return err
	}

	stamp, c, err := Decode(data)
	if err != nil {
		return s.stop(fmt.Errorf("log entry %d: %w", index, err))
	}

	old := s.View()
	next, result, err := Apply(old, index, term, stamp, c)
	s.current.Store(next)
	s.wakeWaiters()
	if next.Changed != old.Changed {
		s.pace(len(next.Services), s.signal)
	}

	if err != nil {
		return err
	}

	return result
}

// stop records a fatal error and returns it. The store applies nothing afterwards.
func (s *Store) stop(err error) error {
	s.mu.Lock()
	s.fatal = err
	s.mu.Unlock()
	s.Poke()
	return err
}

// Fatal returns the error that stopped the store, or nil. After such an error the node must stop,
// or it would diverge.
func (s *Store) Fatal() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fatal
}

// Poke notifies subscribers without a change to the store, for those that also depend on other
// data.
func (s *Store) Poke() {
	s.wakeWaiters()
	s.signal()
}

// wakeWaiters wakes those who have called Next.
func (s *Store) wakeWaiters() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.advance)
	s.advance = make(chan struct{})
}

// signal wakes those who have called Subscribe.
func (s *Store) signal() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ch := range s.subscribers {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}

// Subscribe returns a channel that is signaled when the state changes, not counting turns and
// request counts, and a function that unsubscribes. Subscribe before reading the view, so that no
// change is missed. The store's Pacer may put the signal off.
func (s *Store) Subscribe() (<-chan struct{}, func()) {
	ch := make(chan struct{}, 1)
	s.mu.Lock()
	s.subscribers[ch] = struct{}{}
	s.mu.Unlock()
	return ch, func() {
		s.mu.Lock()
		delete(s.subscribers, ch)
		s.mu.Unlock()
	}
}

// Next returns a channel that is closed when any entry is applied or Poke is called. Call it before
// reading the view.
func (s *Store) Next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.advance
}

// Snapshot returns a function that writes the current state.
func (s *Store) Snapshot() func(io.Writer) error {
	v := s.View()
	return func(w io.Writer) error { return WriteSnapshot(w, v) }
}

// Restore replaces the state with a snapshot, and keeps the old state if that fails. A snapshot
// from a newer release stops the store, because the leader has nothing else to send.
func (s *Store) Restore(r io.Reader) error {
	next, err := ReadSnapshot(r)
	if errors.Is(err, ErrNewer) {
		return s.stop(err)
	}
	if err != nil {
		return err
	}
	s.current.Store(next)
	s.Poke()
	return nil
}
