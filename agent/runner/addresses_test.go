package runner_test

import (
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
)

// watchAddresses makes the next runner report addresses, and returns a check of the last one of a row.
func (tn *testNode) watchAddresses() (want func(number int, addr string)) {
	addrs := map[int]string{}
	tn.edit = func(cfg *runner.Config) {
		cfg.RoutedView = tn.View
		cfg.AddrChanged = func(row fsm.Container, addr string) {
			tn.mu.Lock()
			defer tn.mu.Unlock()
			addrs[row.Number] = addr
		}
	}
	return func(number int, want string) {
		tn.t.Helper()
		tn.mu.Lock()
		defer tn.mu.Unlock()
		if got, ok := addrs[number]; !ok || got != want {
			tn.t.Errorf("address of acts/%d = %q (reported: %t), want %q", number, got, ok, want)
		}
	}
}

func TestAddressOfStoppedContainerIsWithdrawnBeforeCatchingUp(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		for number := 1; number <= 3; number++ {
			h.place(number, "n1", 8000+number)
		}
		h.start()
		h.advance(soon)
		h.stop()
		h.engine.crash(h.containerName(1), 137, "")
		h.engine.forceRemove(h.containerName(2))

		h.caughtUp = make(chan struct{})
		wantAddr := h.watchAddresses()
		h.start()
		h.advance(soon)
		wantAddr(1, "")
		wantAddr(2, "")
		wantAddr(3, h.row(3).LocalAddr)
		h.engine.crash(h.containerName(3), 137, "")
		h.advance(runner.DefaultInterval)
		wantAddr(3, "")
	})
}

func TestAddressOfStoppedContainerIsWithdrawnWithoutLeader(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		wantAddr := h.watchAddresses()
		h.start()
		h.advance(soon)
		h.setLeader(false)
		h.mu.Lock()
		h.leaderless = true
		h.mu.Unlock()
		for range 2 { // the second restart has to wait
			h.engine.crash(h.containerName(1), 1, "")
			h.advance(400 * time.Millisecond)
		}
		wantAddr(1, "")
		h.advance(time.Minute)
		list, err := h.engine.List(t.Context(), nil)
		if err != nil || len(list) != 1 || list[0].Addr == "" {
			t.Fatalf("containers = %+v, %v, want one that runs", list, err)
		}
		wantAddr(1, list[0].Addr)
	})
}
