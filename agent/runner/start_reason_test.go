package runner_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"orch/agent/runner"
	"orch/fsm"
)

type explainedError struct{}

func (explainedError) Error() string  { return strings.Repeat("the engine's own text ", 20) }
func (explainedError) Reason() string { return "the image has no user web" }

type explainingEngine struct{ *fakeEngine }

func (explainingEngine) Run(_ context.Context, s runner.Spec) (runner.Container, error) {
	return runner.Container{}, fmt.Errorf("run %s: start: %w", s.Name, explainedError{})
}

func TestFailedStartReportsTheEnginesShortReason(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.startWith(explainingEngine{h.engine})
		h.advance(soon)
		if got, want := h.row(1).Reason, fsm.ReasonCannotRun+"n1: the image has no user web"; got != want {
			t.Errorf("reason = %q, want %q", got, want)
		}
	})
}
