package consensus

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"orch/scripts/testkit/testutil"
)

// After its shutdown, Raft still puts about half of all requests into a queue that is never read.
func TestRequestsToStoppedRaftReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCluster(t, 1, nil).leader()
		ctx := timeoutCtx(t, testTimeout)
		must(t, s.Recover(ctx, &listMachine{}, func() {
			for range 40 {
				_, _, proposed := s.Propose(ctx, []byte("too late"))
				for _, err := range []error{proposed, s.Barrier(ctx)} {
					if !errors.Is(err, ErrUnknown) || !errors.Is(err, raft.ErrRaftShutdown) {
						t.Errorf("got %v, want ErrUnknown and ErrRaftShutdown", err)
						return
					}
				}
			}
		}))
	})
}

// The same applies to committed entries that are waiting for the state machine.
func TestShutdownCompletesRequestsWaitingForStateMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
		for range proposals { // each in a separate batch
			before := r.AppliedIndex()
			go func() {
				_, _, err := s.Propose(ctx, []byte("waits"))
				results <- err
			}()
			testutil.WaitFor(t, "the entry is passed to the state machine", func() bool { return r.AppliedIndex() > before })
		}
		resetDone := make(chan error, 1)
		go func() {
			_, err := s.ResetLog(ctx)
			resetDone <- err
		}()
		testutil.WaitFor(t, "Raft shuts down", func() bool { return r.State() == raft.Shutdown })
		release()
		must(t, <-resetDone)
		for range proposals {
			if err := <-results; err != nil && !errors.Is(err, raft.ErrRaftShutdown) {
				t.Fatalf("got %v, want nil or ErrRaftShutdown", err)
			}
		}
	})
}
