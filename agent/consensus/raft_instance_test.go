package consensus

import (
	"errors"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"orch/scripts/local"
)

// A Raft that has shut down still takes every other request into a queue that nobody reads.
func TestRequestsToStoppedRaftReturn(t *testing.T) {
	s := newCluster(t, 1, nil).leader()
	ctx := timeoutCtx(t, testTimeout)
	must(t, s.Recover(ctx, &listMachine{}, func() {
		for range 40 {
			_, _, proposed := s.Propose(ctx, []byte("too late"))
			for _, err := range []error{proposed, s.Barrier(ctx)} {
				if !errors.Is(err, ErrUnknown) || !errors.Is(err, raft.ErrRaftShutdown) {
					t.Errorf("got %v, want to hear that Raft has shut down", err)
					return
				}
			}
		}
	}))
}

// So it is with what is committed, but waits for the machine.
func TestShutdownCompletesRequestsWaitingForStateMachine(t *testing.T) {
	s := newCluster(t, 1, nil).leader()
	hold := make(chan struct{})
	release := sync.OnceFunc(func() { close(hold) })
	defer release()
	s.state.mu.Lock()
	s.state.applyGate = hold
	s.state.mu.Unlock()

	const proposals = 40
	ctx, r := timeoutCtx(t, testTimeout), s.raft.Load()
	results := make(chan error, proposals)
	for range proposals { // each in a batch of its own
		before := r.AppliedIndex()
		go func() {
			_, _, err := s.Propose(ctx, []byte("waits"))
			results <- err
		}()
		local.Until(t, "it is handed to the machine", func() bool { return r.AppliedIndex() > before })
	}
	forgotten := make(chan error, 1)
	go func() {
		_, err := s.Forget(ctx)
		forgotten <- err
	}()
	local.Until(t, "Raft shuts down", func() bool { return r.State() == raft.Shutdown })
	release()
	must(t, <-forgotten)
	for range proposals {
		if err := <-results; err != nil && !errors.Is(err, raft.ErrRaftShutdown) {
			t.Fatalf("got %v, want success or to hear that Raft has shut down", err)
		}
	}
}
