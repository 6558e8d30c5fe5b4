package turns

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"orch/scripts/testkit/testutil"
)

func TestMain(m *testing.M) {
	testutil.FixPropertyCases()
	goleak.VerifyTestMain(m)
}

func newTestAllocator(counter Counter) *Allocator {
	return NewAllocator(Config{Service: "acts", Node: "n1", Counter: counter, Seq: new(atomic.Uint64)})
}

// blockedCounter never responds.
type blockedCounter struct{}

func (blockedCounter) Take(ctx context.Context, _ TakeRequest) (uint64, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

// Leases begin anywhere, and may arrive after the node has used local turns.
func TestRoundContinuesAcrossLeasesAndLocalTurns(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		turns := newTestAllocator(nil)
		turns.batched.Store(true)

		var next uint64
		var taken []uint64
		for range 30 {
			if turns.spare.Load() == nil && rapid.Bool().Draw(t, "lease arrives") {
				next += rapid.Uint64Range(0, 50).Draw(t, "turns of other nodes")
				count := rapid.IntRange(9, 20).Draw(t, "lease size")
				turns.distribute(next, count, nil)
				next += uint64(count)
			}

			rows := rapid.Uint64Range(1, 9).Draw(t, "rows")
			turns.roundSize.Store(rows)
			turns.fallBackToLocal()
			for range rapid.IntRange(0, 15).Draw(t, "requests") {
				turn, _ := turns.Take(t.Context(), LeasedMode)
				skipsRow := len(taken) > 0 && turn%rows != (taken[len(taken)-1]+1)%rows
				if skipsRow || slices.Contains(taken, turn) {
					t.Fatalf("turn %d follows %v, want a new one for the next of %d rows", turn, taken, rows)
				}
				taken = append(taken, turn)
			}
		}

		if spent := turns.Spent(Leased) + turns.Spent(Local); spent != uint64(len(taken)) {
			t.Fatalf("%d turns count as spent, want %d", spent, len(taken))
		}
	})
}

func TestConcurrentRequestsGetEqualShares(t *testing.T) {
	const rows, share = 7, 5000
	turns := newTestAllocator(nil)
	turns.batched.Store(true)
	turns.roundSize.Store(rows)

	var shares [rows]atomic.Int64
	var clients sync.WaitGroup
	for client := range rows {
		clients.Go(func() {
			for i := range uint64(share) {
				if client == 0 && turns.spare.Load() == nil {
					turns.distribute(100*i, 10, nil)
				}

				turn, ok := turns.spend()
				if !ok {
					turn, _ = turns.takeLocal()
				}
				shares[turn%rows].Add(1)
			}
		})
	}
	clients.Wait()

	for row := range shares {
		if got := shares[row].Load(); got != share {
			t.Errorf("row %d got %d turns, want %d", row, got, share)
		}
	}
}

func TestBlockedTurnSourceDelaysOnlyFirstRequest(t *testing.T) {
	for _, mode := range []string{"leased", "exact"} {
		synctest.Test(t, func(t *testing.T) {
			turns := newTestAllocator(blockedCounter{})
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan struct{})
			go func() { defer close(done); turns.Run(ctx) }()
			if _, source := turns.Take(ctx, ModeOf(mode)); source != Local {
				t.Errorf("%s: source = %s, want local", mode, source)
			}
			start := time.Now()
			for range 1000 {
				if _, source := turns.Take(ctx, ModeOf(mode)); source != Local {
					t.Errorf("%s: source = %s, want local", mode, source)
				}
			}
			if took := time.Since(start); took != 0 {
				t.Errorf("%s: 1000 further turns waited %v, want no wait", mode, took)
			}
			cancel()
			<-done
		})
	}
}
