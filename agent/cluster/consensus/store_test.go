package consensus

import (
	"runtime"
	"testing"
	"testing/synctest"
	"weak"
)

// allocatingMachine returns a new object for each command.
type allocatingMachine struct{ listMachine }

func (*allocatingMachine) Apply(uint64, uint64, []byte) any { return new([1024]byte) }

func TestLeaderDoesNotKeepTheResultsOfCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, err := Open(newEmptyCluster(t).config("n1"), &allocatingMachine{})
		must(t, err)
		defer (&testNode{Node: n}).close(t)
		ctx := timeoutCtx(t, testTimeout)
		must(t, n.Bootstrap(ctx))
		for !<-n.Leadership() {
		}
		var results []weak.Pointer[[1024]byte]
		for range 100 {
			result, _, err := n.Propose(ctx, []byte("command"))
			must(t, err)
			results = append(results, weak.Make(result.(*[1024]byte)))
		}
		synctest.Wait()
		runtime.GC()
		for i, result := range results[:90] { // Raft's goroutines may still refer to the latest
			if result.Value() != nil {
				t.Fatalf("the result of command %d of 100 is still in memory", i+1)
			}
		}
	})
}
