package runner_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
)

// invariantEngine checks the invariants that must always hold: at most one live container per
// number, no generation started twice by one run of the daemon, and none started after it was
// reported.
type invariantEngine struct {
	*fakeEngine
	h *testNode
}

func (e invariantEngine) Run(ctx context.Context, s runner.Spec) (runner.Container, error) {
	for _, r := range e.h.store.View().Containers {
		same := runner.Name(clusterID, r) == s.Name && s.Labels[runner.LabelCreated] == fmt.Sprint(r.Created)
		if same && r.Observed != fsm.Pending && r.Observed != fsm.Starting {
			e.h.t.Errorf("%s is started after it was reported as %s", s.Name, r.Observed)
		}
	}
	return e.fakeEngine.Run(ctx, s)
}

func (e invariantEngine) check() {
	e.mu.Lock()
	defer e.mu.Unlock()
	live := map[string]string{}
	for _, b := range e.containers {
		id := b.Labels[runner.LabelNumber]
		if other, twice := live[id]; twice && holdsPort(b.Container) {
			e.h.t.Errorf("number %s is held by %s and %s", id, other, b.Name)
		}
		if holdsPort(b.Container) {
			live[id] = b.Name
		}
	}
	for name, n := range e.started {
		if n > 1 {
			e.h.t.Errorf("%s was started %d times", name, n)
		}
	}
}

// After any sequence of leader commands, engine faults and manual changes, the containers converge
// to the rows and each row reports its container's state.
func TestRandomEventsConverge(t *testing.T) {
	const runs, steps = 40, 60
	for seed := range uint64(runs) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withTestNode(t, func(h *testNode) {
				r := rand.New(rand.NewPCG(seed, 1))
				e := invariantEngine{h.engine, h}
				h.startWith(e)
				for range steps {
					h.randomEvent(r, e)
					h.advance(time.Duration(r.IntN(400)) * time.Millisecond)
					e.check()
				}
				h.engine.setDown(false)
				h.engine.locked(func() { h.engine.dropEvents = false; clear(h.engine.taken) })
				h.setLeader(true)
				h.advance(time.Minute)
				e.check()
				h.wantContainersMatchRows()
			})
		})
	}
}

// randomEvent applies one random command or fault.
func (tn *testNode) randomEvent(r *rand.Rand, e invariantEngine) {
	number := r.IntN(4) + 1
	row, exists := tn.store.View().Container("acts", number)
	port := 8000 + r.IntN(6)
	container := func(do func(id string)) {
		tn.engine.locked(func() {
			if b := tn.engine.find(runner.Name(clusterID, row)); exists && b != nil {
				do(b.ID)
			}
		})
	}
	switch r.IntN(15) {
	case 0, 1:
		tn.commit(fsm.Place{Service: "acts", Number: number, Node: "n1", Port: port})
	case 2, 3:
		tn.commit(fsm.Relaunch{Row: row.Row(), Node: "n1", Port: row.Port})
	case 4:
		tn.commit(fsm.Relaunch{Row: row.Row(), Node: "n" + strconv.Itoa(r.IntN(2)+1), Port: port})
	case 5:
		tn.commit(fsm.Drain{Row: row.Row()})
	case 6:
		tn.commit(fsm.Stop{Row: row.Row()})
	case 7:
		container(func(id string) { tn.engine.exit(id, 137, "") })
	case 8:
		container(func(id string) { tn.engine.exit(id, 137, ""); tn.engine.remove(id) })
	case 9:
		tn.engine.setDown(r.IntN(2) == 0)
	case 10:
		tn.setLeader(r.IntN(3) > 0)
	case 11:
		tn.stop()
		tn.engine.locked(func() { clear(tn.engine.started) })
		tn.startWith(e)
	case 12:
		tn.engine.locked(func() {
			tn.engine.dropEvents = r.IntN(2) == 0
			tn.engine.startDelay[runner.Name(clusterID, row)] = 3 * time.Second
		})
	case 13:
		tn.engine.locked(func() {
			tn.engine.listDelay = time.Duration(r.IntN(3)) * 30 * time.Millisecond
			tn.engine.linger = time.Duration(r.IntN(3)) * 200 * time.Millisecond
		})
	case 14:
		tn.engine.locked(func() {
			tn.engine.ignoresStop[runner.Name(clusterID, row)] = true
			tn.engine.taken[fmt.Sprintf("127.0.0.1:%d", port)] = r.IntN(2) == 0
		})
	}
}

// wantContainersMatchRows checks that every row of this node matches its container, and that
// nothing else is running.
func (tn *testNode) wantContainersMatchRows() {
	tn.t.Helper()
	var want []string
	for _, row := range tn.store.View().RowsOn("n1") {
		switch {
		case row.Desired == fsm.Stopped:
			tn.t.Errorf("acts/%d was not stopped", row.Number)
		case row.Observed == fsm.Running:
			want = append(want, runner.Name(clusterID, row)+"=running")
		case row.Observed != fsm.Stopped:
			tn.t.Errorf("acts/%d is still %s", row.Number, row.Observed)
		}
	}
	left := map[string]bool{}
	for _, n := range want {
		left[n] = true
	}
	for _, n := range tn.engine.names() {
		if !left[n] && strings.HasSuffix(n, "=running") {
			tn.t.Errorf("%s has no row", n)
		}
		delete(left, n)
	}
	for n := range left {
		tn.t.Errorf("%s is missing", n)
	}
}
