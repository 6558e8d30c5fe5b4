package consensus

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// enqueueTimeout limits how long a proposal waits for the leader's main loop to accept it. A
	// loop that takes longer is stuck or far behind.
	enqueueTimeout = 2 * time.Second
	// maxInflight limits the proposals in flight to about half a second's worth, at the measured
	// rate of 12,000 a second with small batches.
	maxInflight = 8192
)

// Propose appends a command to the log. It returns the state machine's result and the log index
// once a majority has stored the command and this node has applied it. It works only on the leader.
//
// ErrNotLeader, ErrFenced, ErrTooLarge, ErrBusy, ErrClosed and the state machine's own errors are
// definite. After ErrUnknown, the command may still be applied. If ctx expires while Propose waits,
// it returns ErrUnknown immediately.
//
// Propose retains data, so the caller must not modify it afterwards.
func (n *Node) Propose(ctx context.Context, data []byte) (result any, index uint64, err error) {
	if len(data) > MaxCommand {
		return nil, 0, fmt.Errorf("%w: %d bytes, the limit is %d", ErrTooLarge, len(data), MaxCommand)
	}
	if err := ctx.Err(); err != nil {
		return nil, 0, err // nothing has been sent
	}

	var f raft.ApplyFuture
	err = n.await(ctx, func(r *raft.Raft) raft.Future {
		f = r.Apply(data, enqueueTimeout)
		return f
	})
	if err != nil {
		return nil, 0, err
	}

	if n.commits.recordCommit(time.Now()) {
		n.raft.Load().VerifyLeader() // triggers heartbeats, which carry the commit index; the result is not needed
	}

	if refusal, ok := f.Response().(error); ok {
		return nil, f.Index(), refusal
	}

	return f.Response(), f.Index(), nil
}

// Barrier returns when all previously committed entries have been applied on this node. A new
// leader must call it before it trusts its state, because leadership is announced before the
// entries of earlier terms have been applied.
func (n *Node) Barrier(ctx context.Context) error {
	if err := n.await(ctx, func(r *raft.Raft) raft.Future { return r.Barrier(enqueueTimeout) }); err != nil {
		return fmt.Errorf("barrier: %w", err)
	}
	return nil
}

// await submits a request to Raft and waits until it completes, ctx expires or the node is fenced.
// start runs on another goroutine; variables that it sets may be read only if await returns nil.
func (n *Node) await(ctx context.Context, start func(*raft.Raft) raft.Future) error {
	raised := n.fence.raisedCh()
	select {
	case <-raised:
		_, reason, _ := n.fence.state()
		return fmt.Errorf("%w (%s)", ErrFenced, reason)
	default:
	}

	if err := n.inflight.enter(); err != nil {
		return err
	}

	done := make(chan error, 1)
	go func() {
		defer n.inflight.leave()
		r := n.raft.Load()
		err := r.wait(start(r.Raft))
		n.monitor.transfer.record(err)
		done <- err
	}()

	select {
	case err := <-done:
		return translateError(err)
	case <-raised:
		// Do not wrap ErrFenced, which is a definite error.
		return fmt.Errorf("%w: the node was fenced during the request", ErrUnknown)
	case <-ctx.Done():
		return canceledError(ctx)
	}
}

// inflightRequests counts the requests in flight so that Close can wait for them. Raft drops queued
// requests when it shuts down.
type inflightRequests struct {
	mu     sync.Mutex
	n      int
	closed bool
	idle   chan struct{} // closed when closed and n is 0
}

func (i *inflightRequests) init() { i.idle = make(chan struct{}) }

func (i *inflightRequests) enter() error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.closed {
		return ErrClosed
	}
	if i.n >= maxInflight {
		return fmt.Errorf("%w: %d are in flight", ErrBusy, i.n)
	}
	i.n++
	return nil
}

func (i *inflightRequests) leave() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.n--
	if i.closed && i.n == 0 {
		close(i.idle)
	}
}

// close rejects new requests and waits for those in flight until ctx expires.
func (i *inflightRequests) close(ctx context.Context) {
	i.mu.Lock()
	i.closed = true
	if i.n == 0 {
		close(i.idle)
	}
	i.mu.Unlock()
	select {
	case <-i.idle:
	case <-ctx.Done():
	}
}
