package consensus

import (
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// Waits between tries of a write that failed. A disk is not freed faster than a
// person or a log rotation can; a second is soon enough to notice.
const (
	minRetryDelay = 20 * time.Millisecond
	maxRetryDelay = time.Second
)

// fence guards every write on which Raft's promises stand. A write that takes
// longer than the limit, or fails, closes the gate of the transport: the others
// hear nothing more of this node and elect another leader. The write is tried
// until it succeeds, and never reported as failed while the node is open: an
// error for a write that may still land would let Raft go on from a state that
// the disk does not have (and Raft panics when it cannot save its term).
type fence struct {
	stallLimit time.Duration
	gate       *connGate
	log        *slog.Logger
	changed    chan struct{} // 1-buffered: fenced or lifted

	mu     sync.Mutex
	faults map[*pendingWrite]struct{}
	raised chan struct{} // closed while fenced
	since  time.Time
	reason string
	sealed chan struct{} // closed when the node closes
}

// pendingWrite is one write that is late or has failed.
type pendingWrite struct {
	timer *time.Timer // nil once the write has ended
}

func newFence(stall time.Duration, g *connGate, log *slog.Logger) *fence {
	return &fence{
		stallLimit: stall, gate: g, log: log, changed: make(chan struct{}, 1),
		faults: map[*pendingWrite]struct{}{}, raised: make(chan struct{}), sealed: make(chan struct{}),
	}
}

// guard runs write until it succeeds. It returns an error only when the fence
// has been sealed, that is when nothing that follows can leave this process.
func (f *fence) guard(operation string, write func() error) error {
	w := &pendingWrite{}
	f.mu.Lock()
	w.timer = time.AfterFunc(f.stallLimit, func() {
		f.raise(w, fmt.Sprintf("%s has taken longer than %v", operation, f.stallLimit))
	})
	f.mu.Unlock()
	defer f.lower(w)
	for wait := minRetryDelay; ; wait = min(2*wait, maxRetryDelay) {
		err := write()
		if err == nil {
			return nil
		}
		f.raise(w, fmt.Sprintf("%s: %v", operation, err))
		select {
		case <-f.sealed:
			return fmt.Errorf("%s: %w", operation, err)
		case <-time.After(wait):
		}
	}
}

func (f *fence) raise(w *pendingWrite, reason string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if w.timer == nil { // the write has ended meanwhile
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
	f.log.Error("fenced: this node takes no part in decisions until its disk takes writes again; free space or replace the disk", "reason", reason)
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
	f.log.Info("fence lifted: the disk takes writes again", "reason", f.reason, "after", time.Since(f.since).Round(time.Millisecond))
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

// raisedCh returns a channel that is closed while the fence stands, and until then
// waits for it.
func (f *fence) raisedCh() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.raised
}

// state returns why and since when the node is fenced, if it is.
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

// seal shuts the gate for good and lets failing writes give up.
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
