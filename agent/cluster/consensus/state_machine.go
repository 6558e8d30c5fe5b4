package consensus

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// StateMachine is the replicated state. Apply, Snapshot and Restore are called from one goroutine,
// in log order. The function that Snapshot returns runs concurrently with later calls to Apply.
type StateMachine interface {
	// Apply returns the result for Propose. A result of type error means that the command was
	// rejected and changed nothing; Propose returns it as its error.
	Apply(index, term uint64, data []byte) any
	// Snapshot must be cheap. The returned function writes the state as of this call.
	Snapshot() func(w io.Writer) error
	// Restore must build the new state separately and then swap it in, so that readers never see a
	// partial state and an error changes nothing.
	Restore(r io.Reader) error
}

var errReplaying = errors.New("the log is being replayed")

// fsmAdapter adapts a StateMachine to raft.FSM. When Raft restarts inside the process, it skips the
// entries that the state machine has already applied.
type fsmAdapter struct {
	StateMachine
	applied  atomic.Uint64 // index of the latest command applied since the last Restore
	replayed atomic.Uint64 // index of the latest command that the current Raft instance has delivered
}

func (a *fsmAdapter) Apply(l *raft.Log) any {
	a.replayed.Store(l.Index)
	if l.Index <= a.applied.Load() {
		return nil
	}
	result := a.StateMachine.Apply(l.Index, l.Term, l.Data)
	a.applied.Store(l.Index)
	return result
}

// Snapshot fails while a restarted Raft replays old entries. The snapshot would label the current
// state with an old index, and the next start would apply the later entries twice.
func (a *fsmAdapter) Snapshot() (raft.FSMSnapshot, error) {
	if a.replayed.Load() < a.applied.Load() {
		return nil, errReplaying
	}
	return fsmSnapshot(a.StateMachine.Snapshot()), nil
}

// Restore is called by Raft with a snapshot whose checksum has been verified.
func (a *fsmAdapter) Restore(r io.ReadCloser) error { return a.load(r) }

func (a *fsmAdapter) load(r io.Reader) error {
	if err := a.StateMachine.Restore(r); err != nil {
		return fmt.Errorf("restore snapshot: %w", err)
	}
	a.applied.Store(0)
	return nil
}

type fsmSnapshot func(io.Writer) error

// Persist deletes its partial output on failure. RecoverCluster would leave it behind, on a disk
// that may be full.
func (s fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := s(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return nil
}

// Release does nothing, because the state is copy-on-write.
func (s fsmSnapshot) Release() {}
