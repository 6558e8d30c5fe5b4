package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"orch/fsm"
	"orch/proxy"
)

// takeTimeout bounds one command of turns: two elections of the lan profile. The
// proxy goes on by local turns long before that.
const takeTimeout = 2 * time.Second

// turnSource takes turns for this node's proxy from the replicated counter.
type turnSource struct {
	node    string
	propose func(context.Context, fsm.Command) (any, error)
	view    func() *fsm.State
	// epoch tells this life of the daemon from the one before, so that a
	// sequence number that begins anew is not taken for a repeat.
	epoch atomic.Uint64

	mu         sync.RWMutex        // held for reading while a command is on its way
	unreported *unreportedRequests // nil until then; guarded by asking
}

// unreportedRequests are the requests that a node has served and can not report any more.
type unreportedRequests struct {
	mu     sync.Mutex
	seqs   map[string]uint64 // the last report, by service
	served map[string]uint64
}

func newTurnSource(node string, now time.Time, propose func(context.Context, fsm.Command) (any, error), view func() *fsm.State) *turnSource {
	t := &turnSource{node: node, propose: propose, view: view}
	t.epoch.Store(uint64(now.UnixNano()))
	return t
}

// Take implements proxy.Turns.
func (t *turnSource) Take(ctx context.Context, r proxy.TakeRequest) (uint64, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.unreported != nil {
		return 0, t.unreported.record(r)
	}
	ctx, cancel := context.WithTimeout(ctx, takeTimeout)
	defer cancel()
	c := fsm.TakeTurns{Service: r.Service, Node: t.node, Epoch: t.epoch.Load(), Seq: r.Seq, Count: uint64(r.Count), Served: r.Served, Busy: r.Busy, Worked: r.Worked}
	if t.view().AtLevel() >= 10 { // below it they count as of now
		c.Ago = uint32(r.Ago / time.Second)
	}
	result, err := t.propose(ctx, c)
	if errors.Is(err, fsm.ErrStale) {
		// The machine's clock went back over a restart: an older life of this
		// node has a higher epoch. Begin after it.
		if l, ok := t.view().Lease(r.Service, t.node); ok && l.Epoch > c.Epoch {
			t.epoch.CompareAndSwap(c.Epoch, l.Epoch+1)
		}
	}
	if err != nil {
		return 0, err
	}
	from, ok := result.(uint64)
	if !ok {
		return 0, fmt.Errorf("take turns: the leader answered %T, not a turn", result)
	}
	return from, nil
}

// handOver has another process of this node take turns from now on. What is served here until
// the end is left to it, by left.
func (t *turnSource) handOver() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unreported = &unreportedRequests{seqs: map[string]uint64{}, served: map[string]uint64{}}
}

func (t *turnSource) unreportedCounts() map[string]uint64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.unreported == nil {
		return nil
	}
	t.unreported.mu.Lock()
	defer t.unreported.mu.Unlock()
	return maps.Clone(t.unreported.served)
}

// record notes what was served; there are no turns here any more, and the proxy goes on by local
// ones. A repeat counts once.
func (l *unreportedRequests) record(r proxy.TakeRequest) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.Seq > l.seqs[r.Service] {
		l.seqs[r.Service] = r.Seq
		l.served[r.Service] += r.Served
	}
	if r.Count > 0 {
		return ErrTakenOver
	}
	return nil
}
