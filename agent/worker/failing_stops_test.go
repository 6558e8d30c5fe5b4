package worker_test

import (
	"strings"
	"testing"
	"time"

	"orch/fsm"
)

func TestEngineThatCannotStopAContainerIsImpaired(t *testing.T) {
	withStubbornContainer(t, func(h *testNode) {
		name := h.containerName(1)
		h.engine.locked(func() { h.engine.stuck[name] = true })
		h.apply(fsm.Drain{Row: h.row(1).Row()})
		h.apply(fsm.Stop{Row: h.row(1).Row()})

		h.advance(time.Minute)
		if reason, _ := h.w.FailingStop(); reason != "" {
			t.Errorf("impaired within the grace period: %s", reason)
		}

		h.advance(2 * time.Minute)
		if reason, _ := h.w.FailingStop(); !strings.Contains(reason, name) {
			t.Errorf("reason = %q, want it to name %s", reason, name)
		}

		h.engine.locked(func() { h.engine.stuck[name] = false })
		h.advance(3 * time.Minute)
		if reason, _ := h.w.FailingStop(); reason != "" {
			t.Errorf("impaired after the container has stopped: %s", reason)
		}
	})
}
