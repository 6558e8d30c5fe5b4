package routing

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/proxy/turns"
)

func withBatches(t *testing.T, services int, test func(*testing.T, *turnCluster)) {
	withTurnCluster(t, turnClusterConfig{level: fsm.ResilienceLevel, services: services}, test)
}

func isTurnBatch(c fsm.Command) bool { return c.Kind() == fsm.KindTakeTurnBatch }

func TestSteadyTrafficCostsOneCommandASecondAndNeverWaits(t *testing.T) {
	for name, x := range map[string]struct {
		services, rate int
		commitTime     time.Duration
	}{
		"ten services":   {10, 60, 2 * time.Millisecond},
		"many services":  {40, 120, 2 * time.Millisecond},
		"slow disk":      {2, 120, 400 * time.Millisecond},
		"very slow disk": {5, 90, 1800 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			withBatches(t, x.services, func(t *testing.T, c *turnCluster) {
				c.setFaults(x.commitTime, 0)
				c.send(x.rate, 20)

				const seconds = 70
				commands, waited := c.send(x.rate, seconds)
				if limit := seconds * len(c.proxies); len(commands) > limit || waited > 0 {
					t.Errorf("%d commands and %d waits, want at most %d and none", len(commands), waited, limit)
				}

				time.Sleep(10 * time.Second)
				c.checkCounts()
				c.checkShares()
			})
		})
	}
}

func TestTurnsAndCountsSurviveFaults(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			cfg := turnClusterConfig{level: fsm.ResilienceLevel, services: 1 + int(seed%4), seed: seed}
			withTurnCluster(t, cfg, func(t *testing.T, c *turnCluster) {
				for range 8 {
					commitTime := []time.Duration{1, 30, 500, 2500}[c.draw(4)] * time.Millisecond
					c.setFaults(commitTime, []float64{0, 0.3, 1}[c.draw(3)])
					c.send([]int{3, 50, 500}[c.draw(3)], 1+c.draw(3))
					c.checkShares()
				}

				c.setFaults(time.Millisecond, 0)
				time.Sleep(10 * time.Second)
				c.checkCounts()
			})
		})
	}
}

func TestIdleClusterProposesNothing(t *testing.T) {
	withBatches(t, 3, func(t *testing.T, c *turnCluster) {
		for _, when := range []string{"before", "after"} {
			time.Sleep(5 * time.Minute)
			if commands, _ := c.takeRecords(); len(commands) > 0 {
				t.Errorf("%s traffic: commands = %+v, want none", when, commands)
			}

			c.send(60, 3)
			time.Sleep(time.Second)
			c.takeRecords()
		}
	})
}

// The leader scales when a second has ended. Only the requests of its last 150 ms wait for the next one.
func TestRequestsAreCountedBeforeTheirSecondEnds(t *testing.T) {
	withBatches(t, 1, func(t *testing.T, c *turnCluster) {
		for range 100 {
			end := time.Now().Add(time.Second)
			time.Sleep(time.Duration(c.draw(850)) * time.Millisecond)
			c.get(c.draw(3), c.names[0])

			time.Sleep(time.Until(end))
			c.checkCounts()
		}
	})
}

func TestShutdownReportsEveryRequest(t *testing.T) {
	withBatches(t, 10, func(t *testing.T, c *turnCluster) {
		c.send(200, 2)
		c.stop()
		c.checkCounts()
	})
}

// The proxies still have the removed service in their tables.
func TestRemovedServiceAffectsNoOther(t *testing.T) {
	withBatches(t, 3, func(t *testing.T, c *turnCluster) {
		c.send(60, 3)
		c.mustApply(fsm.RemoveService{Name: c.names[1]})
		c.send(60, 3)
		time.Sleep(time.Second)

		c.checkCounts()
		for _, mode := range c.proxies[0].Status() {
			if isRemoved := mode.Service == c.names[1]; isRemoved != (mode.Source == turns.Local) {
				t.Errorf("%s has %s turns, want local ones only for the removed service", mode.Service, mode.Source)
			}
		}
	})
}

func TestBatchesBeginWithTheirLevel(t *testing.T) {
	cfg := turnClusterConfig{level: fsm.ResilienceLevel - 1, services: 2}
	withTurnCluster(t, cfg, func(t *testing.T, c *turnCluster) {
		commands, _ := c.send(10, 10)
		if len(commands) < 80 {
			t.Errorf("%d commands, want about one for each request, as released", len(commands))
		}
		for _, command := range commands {
			if take, ok := command.(fsm.TakeTurns); !ok || take.Count > 4 {
				t.Fatalf("command = %+v, want a TakeTurns for 50 ms", command)
			}
		}

		c.mustApply(fsm.SetLevel{Level: fsm.ResilienceLevel, Seen: c.store.View().Applied})
		c.setTables()
		c.send(60, 3)
		if commands, waited := c.send(60, 10); len(commands) > 30 || waited > 0 {
			t.Errorf("%d commands and %d waits, want at most 30 and none", len(commands), waited)
		}

		c.stop()
		c.checkCounts()
	})
}

func TestExactTurnsAreNotBatched(t *testing.T) {
	cfg := turnClusterConfig{level: fsm.ResilienceLevel, services: 1, turn: "exact"}
	withTurnCluster(t, cfg, func(t *testing.T, c *turnCluster) {
		for i := range 50 {
			if got, want := c.get(c.draw(3), c.names[0]), fmt.Sprint(i, " exact"); got != want {
				t.Fatalf("turn = %q, want %q", got, want)
			}
			time.Sleep(100 * time.Millisecond)
		}

		if commands, _ := c.takeRecords(); slices.ContainsFunc(commands, isTurnBatch) {
			t.Errorf("commands = %+v, want no batch", commands)
		}
	})
}

func TestBatchOutlivesItsSender(t *testing.T) {
	withBatches(t, 2, func(t *testing.T, c *turnCluster) {
		sender, cancel := context.WithCancel(t.Context())
		time.AfterFunc(batchDelay/2, cancel)
		go c.sources[0].Take(sender, turns.TakeRequest{Service: c.names[0], Seq: 1, Batched: true})
		synctest.Wait()

		other := turns.TakeRequest{Service: c.names[1], Seq: 2, Batched: true}
		if _, err := c.sources[0].Take(t.Context(), other); err != nil {
			t.Errorf("Take = %v, want success", err)
		}
	})
}

func TestBatchesResumeAfterTheClockWentBack(t *testing.T) {
	withBatches(t, 1, func(t *testing.T, c *turnCluster) {
		c.mustApply(fsm.TakeTurns{Service: c.names[0], Node: "n1", Epoch: math.MaxInt64, Seq: 9, Count: 5})

		r := turns.TakeRequest{Service: c.names[0], Count: 5, Seq: 1, Batched: true}
		if _, err := c.sources[0].Take(t.Context(), r); !errors.Is(err, fsm.ErrStale) {
			t.Fatalf("Take with an older epoch = %v, want ErrStale", err)
		}
		if from, err := c.sources[0].Take(t.Context(), r); err != nil || from != 5 {
			t.Errorf("Take after the refusal = %d, %v; want 5", from, err)
		}
	})
}

func TestLargestEntriesAreSplitToFitIntoCommands(t *testing.T) {
	withBatches(t, 0, func(t *testing.T, c *turnCluster) {
		for range maxBatchEntries + 1 {
			go c.sources[0].Take(t.Context(), turns.TakeRequest{
				Service: strings.Repeat("s", 128), Count: math.MaxInt32, Seq: math.MaxUint64, Batched: true,
				Served: math.MaxUint64, Busy: math.MaxUint64, Worked: math.MaxUint64, Ago: math.MaxInt64,
			})
		}

		before := c.store.View().Applied
		time.Sleep(time.Second)
		if applied := c.store.View().Applied - before; applied != 2 {
			t.Errorf("%d commands were applied, want 2", applied)
		}
	})
}
