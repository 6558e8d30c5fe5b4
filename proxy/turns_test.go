package proxy

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// Leases begin anywhere, and may arrive after the node has used local turns.
func TestRoundContinuesAcrossLeasesAndLocalTurns(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		turns := newTurnAllocator("acts", "n1", nil, new(atomic.Uint64))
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
				turn, _ := turns.take(t.Context(), leasedTurns)
				skipsRow := len(taken) > 0 && turn%rows != (taken[len(taken)-1]+1)%rows
				if skipsRow || slices.Contains(taken, turn) {
					t.Fatalf("turn %d follows %v, want a new one for the next of %d rows", turn, taken, rows)
				}
				taken = append(taken, turn)
			}
		}

		if spent := turns.spent(Leased) + turns.spent(Local); spent != uint64(len(taken)) {
			t.Fatalf("%d turns count as spent, want %d", spent, len(taken))
		}
	})
}

func TestConcurrentRequestsGetEqualShares(t *testing.T) {
	const rows, share = 7, 5000
	turns := newTurnAllocator("acts", "n1", nil, new(atomic.Uint64))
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

func TestBatchIsTimedByTheClusterClock(t *testing.T) {
	p := New(Config{ClusterTime: func() time.Time { return time.UnixMilli(7_300) }}, blockedTurns{}, &suspectRecorder{})
	p.SetTable(Table{BatchTurns: true, Services: []Service{{Name: "web", Mode: string(Leased)}}})

	if got, want := p.turns["web"].untilNextReport(), 700*time.Millisecond-batchReportLead; got != want {
		t.Errorf("next report in %v, want %v", got, want)
	}
}
