package turns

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

// lease is a range of leased turns. next may exceed end; values from end on are not turns.
type lease struct {
	_    [64]byte
	next atomic.Uint64 // written by every request, so it has its own cache line
	_    [64]byte
	end  uint64
	half uint64
}

// remaining returns the number of unspent turns.
func (l *lease) remaining() uint64 { return l.end - min(l.next.Load(), l.end) }

// Config configures an Allocator.
type Config struct {
	Service string
	Node    string
	Counter Counter
	// Seq is the number of the node's last command. All services share it, so that it continues if a service is
	// recreated.
	Seq *atomic.Uint64
	// ClusterTime returns the time by which requests are counted. The default is time.Now.
	ClusterTime func() time.Time
}

// Allocator hands out one service's turns on this node.
//
// Load stays even because every node spends consecutive turns, whether leased or local. A row can only
// deviate from its share at the boundaries of a range. With batches it does not, because the node
// discards turns there until its round continues. At most two leases are held.
type Allocator struct {
	cfg Config

	batched   atomic.Bool   // see SetBatched
	roundSize atomic.Uint64 // the number of rows that get turns

	current    atomic.Pointer[lease]
	spare      atomic.Pointer[lease]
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
	asleep atomic.Bool // see SetAsleep
	quit   chan struct{}

	mu          sync.Mutex
	commandDone chan struct{} // closed and replaced when a command completes
	waiting     []chan uint64 // requests waiting for exact turns
	issued      uint64        // total turns in all leases, without discarded ones
	localUnused uint64        // the offset of local, plus the discarded local turns
	rangeEnd    uint64        // the end of the current lease, or of the local turns after it; 0 before any turn
}

// NewAllocator returns an Allocator, which has only local turns until Run is called.
func NewAllocator(cfg Config) *Allocator {
	if cfg.ClusterTime == nil {
		cfg.ClusterTime = time.Now
	}

	h := fnv.New64a()
	h.Write([]byte(cfg.Node + "\x00" + cfg.Service))
	a := &Allocator{
		cfg: cfg, wakeup: make(chan struct{}, 1), quit: make(chan struct{}),
		commandDone: make(chan struct{}), localUnused: h.Sum64() >> 16,
	}
	a.local.Store(a.localUnused)
	a.current.Store(&lease{})
	return a
}

// SetBatched sets whether commands may wait to share a batch with those of other services. Leases are then long.
func (a *Allocator) SetBatched(batched bool) { a.batched.Store(batched) }

// SetRoundSize sets the number of rows that get turns.
func (a *Allocator) SetRoundSize(rows int) { a.roundSize.Store(uint64(rows)) }

// Mode selects where Take gets a turn.
type Mode bool

// The modes of a service.
const (
	LeasedMode Mode = false
	ExactMode  Mode = true
)

// ModeOf returns the mode with the given name. Every name but "exact" means leased turns.
func ModeOf(mode string) Mode {
	if mode == string(Exact) {
		return ExactMode
	}
	return LeasedMode
}

// Take returns a request's turn, from the service's configured source if that is available.
func (a *Allocator) Take(ctx context.Context, mode Mode) (uint64, Source) {
	if mode == ExactMode {
		return a.takeExact(ctx)
	}
	if turn, ok := a.spend(); ok {
		return turn, Leased
	}
	return a.waitForLease(ctx)
}

// waitForLease waits for the pending lease when none is left. Without a quorum it immediately
// returns a local turn.
func (a *Allocator) waitForLease(ctx context.Context) (uint64, Source) {
	if a.localSince.Load() == 0 {
		a.leaseWaiters.Add(1)
		defer a.leaseWaiters.Add(-1)

		timeout := time.NewTimer(leaseWaitTimeout)
		defer timeout.Stop()

		for a.localSince.Load() == 0 {
			a.mu.Lock()
			commandDone := a.commandDone
			a.mu.Unlock()

			if turn, ok := a.spend(); ok {
				return turn, Leased
			}

			a.requestLease()
			select {
			case <-commandDone:
				continue
			case <-timeout.C:
				a.fallBackToLocal()
			case <-ctx.Done():
			}

			break
		}
	}

	a.requestLease()
	return a.takeLocal()
}

func (a *Allocator) fallBackToLocal() { a.localSince.CompareAndSwap(0, time.Now().UnixNano()) }

func (a *Allocator) requestLease() {
	if !a.needsLease.Swap(true) {
		a.wakeRefiller()
	}
}

// spend takes a leased turn without waiting or allocating. It locks only at the end of a lease.
func (a *Allocator) spend() (uint64, bool) {
	if turn, ok := a.spendCurrent(); ok {
		return turn, true
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	return a.spendCurrentOrSpare()
}

func (a *Allocator) spendCurrent() (uint64, bool) {
	r := a.current.Load()
	turn := r.next.Add(1) - 1
	if turn >= r.end {
		return 0, false
	}

	if turn == r.half {
		a.requestLease()
	}
	return turn, true
}

// spendCurrentOrSpare makes the spare lease the current one if that is spent. a.mu must be held.
func (a *Allocator) spendCurrentOrSpare() (uint64, bool) {
	for {
		if turn, ok := a.spendCurrent(); ok {
			return turn, true
		}

		spare := a.spare.Load()
		if spare == nil {
			return 0, false
		}

		if discard := a.turnsToDiscard(spare.next.Load()); discard < spare.remaining() {
			spare.half = max(spare.half, spare.next.Add(discard))
			a.issued -= discard
		}
		a.rangeEnd = spare.end
		a.current.Store(spare)
		a.spare.Store(nil)
	}
}

// takeLocal returns a local turn, unless a lease has just arrived.
func (a *Allocator) takeLocal() (uint64, Source) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if turn, ok := a.spendCurrentOrSpare(); ok {
		return turn, Leased
	}

	discard := a.turnsToDiscard(a.local.Load())
	a.localUnused += discard
	a.rangeEnd = a.local.Add(discard + 1)
	return a.rangeEnd - 1, Local
}

// turnsToDiscard returns how many turns of a new range come before the row that is next in this node's
// round. a.mu must be held.
func (a *Allocator) turnsToDiscard(from uint64) uint64 {
	rows := a.roundSize.Load()
	if !a.batched.Load() || rows == 0 || a.rangeEnd == 0 {
		return 0
	}
	return (a.rangeEnd%rows + rows - from%rows) % rows
}

// unspent returns the number of leased turns that have not been spent. a.mu must be held.
func (a *Allocator) unspent() uint64 {
	r, next := a.current.Load(), a.spare.Load()
	n := r.remaining()
	if next != nil {
		n += next.remaining()
	}
	return n
}

// Spent returns how many turns from a source have been given to requests.
func (a *Allocator) Spent(s Source) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()

	switch s {
	case Leased:
		return a.issued - min(a.unspent(), a.issued)
	case Exact:
		return a.exactCount.Load()
	}
	return a.local.Load() - a.localUnused
}

// LeaseSize returns the number of turns in the most recent lease.
func (a *Allocator) LeaseSize() int64 { return a.leaseSize.Load() }

// LocalSince returns when the node fell back to local turns. ok is false in normal operation.
func (a *Allocator) LocalSince() (since time.Time, ok bool) {
	nanos := a.localSince.Load()
	if nanos == 0 {
		return time.Time{}, false
	}
	return time.Unix(0, nanos), true
}
