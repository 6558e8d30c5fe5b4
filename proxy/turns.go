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
	// longLeaseSpan is how long a lease should last with batches. It outlasts a slow disk or an election.
	longLeaseSpan = 30 * time.Second
	// minLongLease covers a burst after a quiet time. It is a prime, so that the first leases of the
	// nodes begin on different rows.
	minLongLease = 127
	// maxLongLease is 30 s at 140,000 req/s.
	maxLongLease = 1 << 22
	// leaseSpan is how long a lease should last without batches: one command per 50 ms of requests.
	leaseSpan = 50 * time.Millisecond
	// maxLease limits the turns in such a lease: 50 ms at 80,000 req/s.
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
// Load stays even because every node spends consecutive turns, whether leased or local. A row can only
// deviate from its share at the boundaries of a range. With batches it does not, because the node
// discards turns there until its round continues. At most two leases are held.
type turnAllocator struct {
	name   string
	source Turns
	seq    *atomic.Uint64 // sequence number of the last command; continues if the service is recreated

	clusterTime func() time.Time

	batched   atomic.Bool   // Table.BatchTurns, unless the service has exact turns
	roundSize atomic.Uint64 // the number of rows that get turns

	current    atomic.Pointer[turnLease]
	spare      atomic.Pointer[turnLease]
	local      atomic.Uint64 // the next local turn; starts at a per-node offset
	exactCount atomic.Uint64 // exact turns handed out
	// localSince is when the node fell back to local turns because a command failed or took too
	// long, in Unix nanoseconds. It is 0 in normal operation.
	localSince atomic.Int64
	served     atomic.Uint64 // requests counted but not yet reported
	busy       atomic.Uint64 // also not yet reported; see AddLoad
	worked     atomic.Uint64
	// needsLease is set when a lease is half spent or missing.
	needsLease   atomic.Bool
	leaseWaiters atomic.Int64 // requests waiting for a lease
	leaseSize    atomic.Int64 // size of the last lease

	wakeup chan struct{}
	asleep atomic.Bool // its preview sleeps
	quit   chan struct{}

	mu          sync.Mutex
	commandDone chan struct{} // closed and replaced when a command completes
	waiting     []chan uint64 // requests waiting for exact turns
	issued      uint64        // total turns in all leases, without discarded ones
	localUnused uint64        // the offset of local, plus the discarded local turns
	rangeEnd    uint64        // the end of the current lease, or of the local turns after it; 0 before any turn
}

func newTurnAllocator(name, node string, source Turns, seq *atomic.Uint64) *turnAllocator {
	h := fnv.New64a()
	h.Write([]byte(node + "\x00" + name))
	t := &turnAllocator{
		name: name, source: source, seq: seq, wakeup: make(chan struct{}, 1), quit: make(chan struct{}),
		commandDone: make(chan struct{}), localUnused: h.Sum64() >> 16, clusterTime: time.Now,
	}
	t.local.Store(t.localUnused)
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
	return t.takeLocal()
}

func (t *turnAllocator) fallBackToLocal() { t.localSince.CompareAndSwap(0, time.Now().UnixNano()) }

func (t *turnAllocator) requestLease() {
	if !t.needsLease.Swap(true) {
		t.wakeRefiller()
	}
}

// spend takes a leased turn without waiting or allocating. It locks only at the end of a lease.
func (t *turnAllocator) spend() (uint64, bool) {
	if turn, ok := t.spendCurrent(); ok {
		return turn, true
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	return t.spendCurrentOrSpare()
}

func (t *turnAllocator) spendCurrent() (uint64, bool) {
	r := t.current.Load()
	turn := r.next.Add(1) - 1
	if turn >= r.end {
		return 0, false
	}

	if turn == r.half {
		t.requestLease()
	}
	return turn, true
}

// spendCurrentOrSpare makes the spare lease the current one if that is spent. t.mu must be held.
func (t *turnAllocator) spendCurrentOrSpare() (uint64, bool) {
	for {
		if turn, ok := t.spendCurrent(); ok {
			return turn, true
		}

		spare := t.spare.Load()
		if spare == nil {
			return 0, false
		}

		if discard := t.turnsToDiscard(spare.next.Load()); discard < spare.remaining() {
			spare.half = max(spare.half, spare.next.Add(discard))
			t.issued -= discard
		}
		t.rangeEnd = spare.end
		t.current.Store(spare)
		t.spare.Store(nil)
	}
}

// takeLocal returns a local turn, unless a lease has just arrived.
func (t *turnAllocator) takeLocal() (uint64, Source) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if turn, ok := t.spendCurrentOrSpare(); ok {
		return turn, Leased
	}

	discard := t.turnsToDiscard(t.local.Load())
	t.localUnused += discard
	t.rangeEnd = t.local.Add(discard + 1)
	return t.rangeEnd - 1, Local
}

// turnsToDiscard returns how many turns of a new range come before the row that is next in this node's
// round. t.mu must be held.
func (t *turnAllocator) turnsToDiscard(from uint64) uint64 {
	rows := t.roundSize.Load()
	if !t.batched.Load() || rows == 0 || t.rangeEnd == 0 {
		return 0
	}
	return (t.rangeEnd%rows + rows - from%rows) % rows
}

// unspent returns the number of leased turns that have not been spent. t.mu must be held.
func (t *turnAllocator) unspent() uint64 {
	r, next := t.current.Load(), t.spare.Load()
	n := r.remaining()
	if next != nil {
		n += next.remaining()
	}
	return n
}

// spent returns how many turns from a source have been given to requests.
func (t *turnAllocator) spent(s Source) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()

	switch s {
	case Leased:
		return t.issued - min(t.unspent(), t.issued)
	case Exact:
		return t.exactCount.Load()
	}
	return t.local.Load() - t.localUnused
}

func (t *turnAllocator) wakeRefiller() {
	select {
	case t.wakeup <- struct{}{}:
	default:
	}
}
