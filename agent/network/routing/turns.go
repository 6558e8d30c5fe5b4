package routing

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"orch/agent/host/handover"
	"orch/fsm"
	"orch/proxy/turns"
)

// takeTimeout bounds one command, and allows for elections in the lan profile. The proxy
// falls back to local turns long before that.
const takeTimeout = 2 * time.Second

// TurnSource takes turns for this node's proxy from the replicated counter.
type TurnSource struct {
	node    string
	propose func(context.Context, fsm.Command) (any, error)
	view    func() *fsm.State
	// epoch distinguishes this run of the daemon from the previous one, so that a restarted
	// sequence number is not mistaken for a duplicate.
	epoch atomic.Uint64

	batchMu   sync.Mutex
	openBatch *turnBatch    // still takes entries, or is nil; guarded by batchMu
	batchSlot chan struct{} // full while a batch is in flight

	mu         sync.RWMutex        // read-locked while a command is in flight
	unreported *unreportedRequests // nil until a handover; guarded by mu
}

// unreportedRequests counts the requests that a process serves after it has handed over the Raft
// log.
type unreportedRequests struct {
	mu     sync.Mutex
	seqs   map[string]uint64 // the last report, by service
	served map[string]uint64
}

// NewTurnSource uses now as the epoch of this run.
func NewTurnSource(node string, now time.Time, propose func(context.Context, fsm.Command) (any, error), view func() *fsm.State) *TurnSource {
	t := &TurnSource{node: node, propose: propose, view: view, batchSlot: make(chan struct{}, 1)}
	t.epoch.Store(uint64(now.UnixNano()))
	return t
}

// Take implements turns.Counter.
func (t *TurnSource) Take(ctx context.Context, r turns.TakeRequest) (uint64, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()

	if t.unreported != nil {
		return 0, t.unreported.record(r)
	}
	if r.Batched {
		return t.takeInBatch(ctx, r)
	}

	ctx, cancel := context.WithTimeout(ctx, takeTimeout)
	defer cancel()

	c := fsm.TakeTurns{
		Service: r.Service, Node: t.node, Epoch: t.epoch.Load(), Seq: r.Seq, Count: uint64(r.Count), Served: r.Served, Busy: r.Busy,
		Worked: r.Worked,
	}
	if t.view().AtLevel() >= 10 { // at lower levels, late requests count as served now
		c.Ago = uint32(r.Ago / time.Second)
	}

	result, err := t.propose(ctx, c)
	if errors.Is(err, fsm.ErrStale) {
		t.skipEarlierEpoch(r.Service, c.Epoch)
	}
	if err != nil {
		return 0, err
	}

	from, ok := result.(uint64)
	if !ok {
		return 0, fmt.Errorf("take turns: expected a turn from the leader, got %T", result)
	}

	return from, nil
}

// skipEarlierEpoch is called after a refusal. If the system clock went back across a restart, an earlier
// run has a higher epoch, and this run continues after it.
func (t *TurnSource) skipEarlierEpoch(service string, refused uint64) {
	if l, ok := t.view().Lease(service, t.node); ok && l.Epoch > refused {
		t.epoch.CompareAndSwap(refused, l.Epoch+1)
	}
}

// HandOver stops proposing. The successor gets the remaining request counts through
// UnreportedCounts.
func (t *TurnSource) HandOver() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unreported = &unreportedRequests{seqs: map[string]uint64{}, served: map[string]uint64{}}
}

// UnreportedCounts returns the requests that each service has served since HandOver.
func (t *TurnSource) UnreportedCounts() map[string]uint64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.unreported == nil {
		return nil
	}
	t.unreported.mu.Lock()
	defer t.unreported.mu.Unlock()
	return maps.Clone(t.unreported.served)
}

// record counts served requests, and a repeated report only once. It grants no turns, so the proxy
// falls back to local ones.
func (u *unreportedRequests) record(r turns.TakeRequest) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if r.Seq > u.seqs[r.Service] {
		u.seqs[r.Service] = r.Seq
		u.served[r.Service] += r.Served
	}
	if r.Count > 0 {
		return handover.ErrTakenOver
	}
	return nil
}
