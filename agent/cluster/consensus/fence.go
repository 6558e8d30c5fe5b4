package consensus

import (
	"fmt"
	"log/slog"
	"sync"
	"time"

	"orch/agent/lib/backoff"
)

// Delays between retries of a failed write. Space is freed by an operator or by log rotation, so
// noticing it within a second is soon enough.
const (
	minRetryDelay = 20 * time.Millisecond
	maxRetryDelay = time.Second
)

// fence guards every write that Raft's safety depends on. A write that fails or exceeds the stall
// limit blocks the connection gate, so the other nodes lose contact with this one and elect another
// leader.
//
// The write is retried until it succeeds and is never reported as failed while the node is open. An
// error for a write that may still reach the disk would let Raft continue from a state that differs
// from the disk, and Raft panics when it cannot save its term.
type fence struct {
	stallLimit time.Duration
	gate       *connGate
	log        *slog.Logger
	changed    chan struct{} // capacity 1; signals that the fence was raised or lifted

	mu     sync.Mutex
	faults map[*pendingWrite]struct{}
	raised chan struct{} // closed while fenced
	since  time.Time
	reason string
	sealed chan struct{} // closed when the node closes
}

// pendingWrite is a write in progress. It counts as a fault once it is late or has failed.
type pendingWrite struct {
	timer *time.Timer // nil once the write has finished
}

func newFence(stall time.Duration, g *connGate, log *slog.Logger) *fence {
	return &fence{
		stallLimit: stall, gate: g, log: log, changed: make(chan struct{}, 1),
		faults: map[*pendingWrite]struct{}{}, raised: make(chan struct{}), sealed: make(chan struct{}),
	}
}

// guard runs write until it succeeds. It returns an error only after the fence has been sealed,
// when no message can leave this process any more.
func (f *fence) guard(operation string, write func() error) error {
	w := &pendingWrite{}
	f.mu.Lock()
	w.timer = time.AfterFunc(f.stallLimit, func() {
		f.raise(w, fmt.Sprintf("%s has taken longer than %v", operation, f.stallLimit))
	})
	f.mu.Unlock()
	defer f.lower(w)

	for retries := 0; ; retries++ {
		err := write()
		if err == nil {
			return nil
		}

		f.raise(w, fmt.Sprintf("%s: %v", operation, err))
		select {
		case <-f.sealed:
			return fmt.Errorf("%s: %w", operation, err)
		case <-time.After(backoff.Doubled(minRetryDelay, retries, maxRetryDelay)):
		}
	}
}

func (f *fence) raise(w *pendingWrite, reason string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if w.timer == nil { // the write has already finished
		return
	}
	if _, known := f.faults[w]; known {
		return
	}

	f.faults[w] = struct{}{}
	if len(f.faults) > 1 {
		return
	}

	f.since, f.reason = time.Now(), reason
	close(f.raised)
	f.gate.block()
	f.log.Error("node fenced: it takes no part in Raft until its disk accepts writes again; free space or replace the disk",
		"reason", reason)
	f.notifyChanged()
}

func (f *fence) lower(w *pendingWrite) {
	f.mu.Lock()
	defer f.mu.Unlock()
	w.timer.Stop()
	w.timer = nil
	if _, known := f.faults[w]; !known {
		return
	}
	delete(f.faults, w)
	if len(f.faults) > 0 {
		return
	}
	f.log.Info("fence lifted: the disk accepts writes again", "reason", f.reason, "after", time.Since(f.since).Round(time.Millisecond))
	f.raised = make(chan struct{})
	f.gate.unblock()
	f.notifyChanged()
}

func (f *fence) notifyChanged() {
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

// raisedCh returns a channel that is closed when the fence is raised. It is already closed if the
// node is fenced.
func (f *fence) raisedCh() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.raised
}

// state reports whether the node is fenced, and if so, why and since when.
func (f *fence) state() (fenced bool, reason string, since time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.faults) == 0 {
		return false, "", time.Time{}
	}
	return true, f.reason, f.since
}

func (f *fence) isRaised() bool {
	fenced, _, _ := f.state()
	return fenced
}

// seal blocks the gate permanently and makes failing writes give up.
func (f *fence) seal() {
	f.mu.Lock()
	defer f.mu.Unlock()
	select {
	case <-f.sealed:
	default:
		f.gate.block()
		close(f.sealed)
	}
}
