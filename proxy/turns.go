package proxy

import (
	"context"
	"hash/fnv"
	"sync"
	"sync/atomic"
	"time"
)

// Limits on turn allocation.
const (
	// leaseSpan is how long a lease should last: one command per 50 ms of requests.
	leaseSpan = 50 * time.Millisecond
	// maxLease limits the turns in a lease: 50 ms at 80,000 req/s.
	maxLease = 4096
	// leaseWaitTimeout is how long requests wait for a pending lease; a command takes 1 to 20 ms.
	// After one such timeout, the node uses local turns until the lease arrives.
	leaseWaitTimeout = 100 * time.Millisecond
	// exactWaitTimeout is the same for exact turns. It covers two elections in the lan profile.
	exactWaitTimeout = time.Second
	// takeRetryDelay is the delay after a failed command.
	takeRetryDelay = 100 * time.Millisecond
	// reportInterval is how long served requests may go unreported.
	reportInterval = time.Second
	// maxWaiting limits the requests that wait for exact turns, and thus the turns in one command.
	// Further requests use leased turns.
	maxWaiting = 4096
)

// Source says where a turn came from.
type Source string

// The sources of turns.
const (
	Leased Source = "leased"
	Exact  Source = "exact"
	Local  Source = "local"
)

var sources = [3]Source{Leased, Exact, Local}

// turnLease is a range of leased turns. next may exceed end; values from end on are not turns.
type turnLease struct {
	_    [64]byte
	next atomic.Uint64 // written by every request, so it has its own cache line
	_    [64]byte
	end  uint64
	half uint64
}

// remaining returns the number of unspent turns.
func (l *turnLease) remaining() uint64 { return l.end - min(l.next.Load(), l.end) }

// turnAllocator hands out one service's turns on this node.
//
// Load stays even because every node spends consecutive turns, whether leased or local. A row only
// deviates from its exact share at the boundaries of a range. A lease is therefore always spent
// completely, and at most two are held.
type turnAllocator struct {
	name   string
	source Turns
	seq    *atomic.Uint64 // sequence number of the last command; continues if the service is recreated

	current    atomic.Pointer[turnLease]
	spare      atomic.Pointer[turnLease]
	local      atomic.Uint64 // the next local turn; starts at a per-node offset
	first      uint64        // that offset
	issued     atomic.Uint64 // total turns in all leases
	exactCount atomic.Uint64 // exact turns handed out
	// localSince is when the node fell back to local turns because a command failed or took too
	// long, in Unix nanoseconds. It is 0 in normal operation.
	localSince atomic.Int64
	served     atomic.Uint64 // requests counted but not yet reported
	busy       atomic.Uint64 // also not yet reported; see AddLoad
	worked     atomic.Uint64
	// needsLease is set when a lease is half spent or missing. Only then is another one requested,
	// because every unspent turn is one that some row misses.
	needsLease   atomic.Bool
	leaseWaiters atomic.Int64 // requests waiting for a lease
	leaseSize    atomic.Int64 // size of the last lease

	wakeup chan struct{}
	asleep atomic.Bool // its preview sleeps
	quit   chan struct{}

	mu          sync.Mutex
	commandDone chan struct{} // closed and replaced when a command completes
	waiting     []chan uint64 // requests waiting for exact turns
}

func newTurnAllocator(name, node string, source Turns, seq *atomic.Uint64) *turnAllocator {
	h := fnv.New64a()
	h.Write([]byte(node + "\x00" + name))
	t := &turnAllocator{
		name: name, source: source, seq: seq, wakeup: make(chan struct{}, 1), quit: make(chan struct{}),
		commandDone: make(chan struct{}), first: h.Sum64() >> 16,
	}
	t.local.Store(t.first)
	t.current.Store(&turnLease{})
	return t
}

func (t *turnAllocator) stop() { close(t.quit) }

// turnMode selects where take gets a turn.
type turnMode bool

const (
	leasedTurns turnMode = false
	exactTurns  turnMode = true
)

// turnModeOf converts Service.Mode.
func turnModeOf(mode string) turnMode {
	if mode == string(Exact) {
		return exactTurns
	}
	return leasedTurns
}

// take returns a request's turn, from the service's configured source if that is available.
func (t *turnAllocator) take(ctx context.Context, mode turnMode) (uint64, Source) {
	if mode == exactTurns {
		return t.takeExact(ctx)
	}
	if turn, ok := t.spend(); ok {
		return turn, Leased
	}
	return t.waitForLease(ctx)
}

// waitForLease waits for the pending lease when none is left. Without a quorum it immediately
// returns a local turn.
func (t *turnAllocator) waitForLease(ctx context.Context) (uint64, Source) {
	if t.localSince.Load() == 0 {
		t.leaseWaiters.Add(1)
		defer t.leaseWaiters.Add(-1)

		timeout := time.NewTimer(leaseWaitTimeout)
		defer timeout.Stop()

		for t.localSince.Load() == 0 {
			t.mu.Lock()
			commandDone := t.commandDone
			t.mu.Unlock()

			if turn, ok := t.spend(); ok {
				return turn, Leased
			}

			t.requestLease()
			select {
			case <-commandDone:
				continue
			case <-timeout.C:
				t.fallBackToLocal()
			case <-ctx.Done():
			}

			break
		}
	}

	t.requestLease()
	return t.local.Add(1) - 1, Local
}

func (t *turnAllocator) fallBackToLocal() { t.localSince.CompareAndSwap(0, time.Now().UnixNano()) }

func (t *turnAllocator) requestLease() {
	if !t.needsLease.Swap(true) {
		t.wakeRefiller()
	}
}

// spend takes a leased turn without waiting, locking or allocating.
func (t *turnAllocator) spend() (uint64, bool) {
	for {
		r := t.current.Load()
		turn := r.next.Add(1) - 1
		if turn < r.end {
			if turn == r.half {
				t.requestLease()
			}
			return turn, true
		}
		next := t.spare.Load()
		if next == nil {
			return 0, false
		}
		if t.current.CompareAndSwap(r, next) {
			t.spare.CompareAndSwap(next, nil)
		}
	}
}

// unspent returns the number of leased turns that have not been spent.
func (t *turnAllocator) unspent() uint64 {
	r, next := t.current.Load(), t.spare.Load()
	n := r.remaining()
	if next != nil && next != r {
		n += next.remaining()
	}
	return n
}

// spent returns how many turns from a source have been given to requests.
func (t *turnAllocator) spent(s Source) uint64 {
	switch s {
	case Leased:
		issued := t.issued.Load()
		return issued - min(t.unspent(), issued)
	case Exact:
		return t.exactCount.Load()
	}
	return t.local.Load() - t.first
}

func (t *turnAllocator) wakeRefiller() {
	select {
	case t.wakeup <- struct{}{}:
	default:
	}
}
