package control

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

// With more rows than can be probed at once, the most overdue comes first regardless of its
// position.
func TestMostOverdueRowIsProbedFirst(t *testing.T) {
	now := time.Now()
	h := &healthChecker{watches: map[rowKey]*rowWatch{}}
	v := &fsm.State{}
	for i := range maxProbes + 10 {
		row := fsm.Container{Service: fmt.Sprintf("s%04d", i), Number: 1, Generation: 1}
		v.Containers = append(v.Containers, row)
		h.watches[rowKeyOf(row)] = &rowWatch{next: now.Add(-time.Duration(i) * time.Millisecond)}
	}
	rows := h.probeOrder(v)
	if len(rows) != maxProbes+10 || rows[0] != v.Containers[maxProbes+9] || rows[len(rows)-1] != v.Containers[0] {
		t.Fatalf("%d rows, the first is %s, the last %s", len(rows), rows[0].Service, rows[len(rows)-1].Service)
	}
	delete(h.watches, rowKeyOf(rows[0]))
	if next := h.probeOrder(v); len(next) != len(rows)-1 || next[0] != rows[1] {
		t.Fatalf("%d rows, the first is %s, with one that is not watched", len(next), next[0].Service)
	}
}

func TestHealthyRowsTakeOnePassInEachRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rows, rounds = 10, 20
		c := newFakeCluster(t, "a", "b", "c")
		defer c.startDefaultRunners("a", "b", "c")()
		ctl := c.newControl("a")
		var passes atomic.Int64
		ctl.cfg.Jitter = func() float64 { passes.Add(1); return 0 } // each pass asks once
		defer runControl(t, ctl, true)()
		c.mustPropose(fsm.PutService{Spec: testSpec(rows)})
		c.waitUntil(time.Minute, "all containers healthy", healthyRows(rows))
		c.holdsFor(time.Minute, "the rollout ends", healthyRows(rows))
		passes.Store(0)
		c.holdsFor(rounds*time.Second, "they stay healthy", healthyRows(rows))
		if got := passes.Load(); got < rounds-1 || got > rounds+1 {
			t.Errorf("%d passes in %d rounds, want one in each", got, rounds)
		}
	})
}
