package fsm

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// Subscribers read all services at each signal, and a command for a whole project changes each of them. To keep that
// from taking quadratic time, a long series of signals has pauses that grow with the services.
const (
	pausePerService = 500 * time.Microsecond
	pauseFrom       = 50 // services
	signalBurst     = 16 // signals without a pause, which are enough for a repair
)

// Store holds the current state, applies commands in log order, and notifies readers. One goroutine
// (Raft's) applies commands; any number may read.
type Store struct {
	current atomic.Pointer[State]

	mu          sync.Mutex
	advance     chan struct{} // closed and replaced at each apply
	subscribers map[chan struct{}]struct{}
	busyUntil   time.Time // when the signals so far would have ended, had each had its pause
	isPaused    bool
	isSignalDue bool // at the end of the pause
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
	s.mu.Lock()
	s.wakeWaiters()
	if next.Changed != old.Changed {
		s.signalAndPause()
	}
	s.mu.Unlock()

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
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wakeWaiters()
	s.signal()
}

// wakeWaiters wakes those who have called Next. The caller holds mu.
func (s *Store) wakeWaiters() {
	close(s.advance)
	s.advance = make(chan struct{})
}

// signalAndPause signals now, or at the end of the current pause. The caller holds mu.
func (s *Store) signalAndPause() {
	if s.isPaused {
		s.isSignalDue = true
		return
	}

	s.signal()
	services := len(s.View().Services)
	if services < pauseFrom {
		return
	}

	pause := time.Duration(services) * pausePerService
	backlog := max(time.Until(s.busyUntil), 0) + pause
	s.busyUntil = time.Now().Add(backlog)
	if backlog > signalBurst*pause {
		s.isPaused = true
		time.AfterFunc(pause, s.endPause)
	}
}

func (s *Store) endPause() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.isPaused = false
	if s.isSignalDue {
		s.isSignalDue = false
		s.signalAndPause()
	}
}

// signal wakes those who have called Subscribe. The caller holds mu.
func (s *Store) signal() {
	for ch := range s.subscribers {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}

// Subscribe returns a channel that is signaled when the state changes, not counting turns and
// request counts, and a function that unsubscribes. Subscribe before reading the view, so that no
// change is missed. In a large cluster, changes in quick succession share a signal.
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
