package runner_test

import (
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
		if got, _, _ := h.runner.FailingStop(); got != "" {
			t.Errorf("impaired within the grace period: %s", got)
		}

		h.advance(2 * time.Minute)
		if got, _, _ := h.runner.FailingStop(); got != name {
			t.Errorf("failing stop = %q, want %s", got, name)
		}

		h.engine.locked(func() { h.engine.stuck[name] = false })
		h.advance(3 * time.Minute)
		if got, _, _ := h.runner.FailingStop(); got != "" {
			t.Errorf("impaired after the container has stopped: %s", got)
		}
	})
}
