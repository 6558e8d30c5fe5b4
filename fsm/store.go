package fsm

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
)

// Store holds the newest state, applies commands to it in the order of the log
// and tells readers. One goroutine applies (Raft's); any number read.
type Store struct {
	current atomic.Pointer[State]

	mu          sync.Mutex
	advance     chan struct{} // closed and replaced at each apply
	subscribers map[chan struct{}]struct{}
	fatal       error
}

// NewStore returns a store with an empty state.
func NewStore() *Store {
	s := &Store{advance: make(chan struct{}), subscribers: map[chan struct{}]struct{}{}}
	s.current.Store(&State{})
	return s
}

// View returns the newest state. It never blocks.
func (s *Store) View() *State { return s.current.Load() }

// Apply decodes and applies one log entry. The result is the command's value or
// its refusal (an error). An entry that cannot be decoded stops this store: see
// Fatal.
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
	s.notify(next.Changed != old.Changed)
	if err != nil {
		return err
	}
	return result
}

// stop has this store apply nothing more, for err, which it returns.
func (s *Store) stop(err error) error {
	s.mu.Lock()
	s.fatal = err
	s.mu.Unlock()
	s.notify(true)
	return err
}

// Fatal returns why this store can apply nothing more, or nil. A node whose
// store is fatal must stop: going on would be to diverge.
func (s *Store) Fatal() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fatal
}

// Poke has subscribers look again, where they read more than this store.
func (s *Store) Poke() { s.notify(true) }

func (s *Store) notify(changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.advance)
	s.advance = make(chan struct{})
	if !changed {
		return
	}
	for ch := range s.subscribers {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}

// Subscribe returns a channel that gets a poke after the table has changed
// (turns and counts do not poke), and a function that ends it. Subscribe first,
// then read the view: no change is lost between.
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

// Next is closed when another entry has been applied, of whatever kind, or Poke was called. Ask
// for it first, then read the view.
func (s *Store) Next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.advance
}

// Snapshot returns a function that writes the state of this moment.
func (s *Store) Snapshot() func(io.Writer) error {
	v := s.View()
	return func(w io.Writer) error { return WriteSnapshot(w, v) }
}

// Restore replaces the state by a snapshot; where it fails the old one stays. One of a
// newer release stops this store: the leader has nothing else to send.
func (s *Store) Restore(r io.Reader) error {
	next, err := ReadSnapshot(r)
	if errors.Is(err, ErrNewer) {
		return s.stop(err)
	}
	if err != nil {
		return err
	}
	s.current.Store(next)
	s.notify(true)
	return nil
}
