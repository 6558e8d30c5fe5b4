package api

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The random operator got this message from a drain through a leader that was being partitioned.
func TestUnknownOutcomeIsNamedOnce(t *testing.T) {
	e, _ := EncodeError(fmt.Errorf("%w: transfer leadership: %w", ErrUnknown, errors.New("outcome unknown: timeout")))
	if want := "transfer leadership: outcome unknown: timeout; "; e.Code != "outcome_unknown" || !strings.HasPrefix(e.Message, want) {
		t.Errorf("error = %+v, want outcome_unknown and a message that starts with %q", e, want)
	}
}

// lostRollbackNode loses the response to the first rollback, and applies it only when it catches up.
type lostRollbackNode struct {
	*fakeNode
	retryErr error
	pending  fsm.Command
}

func (n *lostRollbackNode) Propose(_ context.Context, c fsm.Command) (any, error) {
	if n.pending == nil {
		n.pending = c
		return nil, ErrUnknown
	}
	return nil, n.retryErr
}

func (n *lostRollbackNode) CatchUp(ctx context.Context) error {
	if n.pending != nil {
		n.ProposeHere(ctx, n.pending) // only the first takes effect
	}
	return nil
}

func rollBackWithLostResponse(t *testing.T, retryErr error) error {
	n := newLeader(t)
	c := serveInMemory(t, n)
	for _, image := range []string{"web:1", "web:2"} {
		if err := c.Apply(t.Context(), appspec.Spec{Name: "web", Image: image, Private: true}.WithDefaults(), ApplyOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	_, err := serveInMemory(t, &lostRollbackNode{fakeNode: n, retryErr: retryErr}).RollBack(t.Context(), "web", 1, "")
	return err
}

func TestRetriedRollbackSucceedsOnALaggingNode(t *testing.T) {
	if err := rollBackWithLostResponse(t, fsm.ErrStale); err != nil {
		t.Errorf("error = %v, want none, because the first attempt has succeeded", err)
	}
}

// A repeated restart or job runs again.
func TestUnknownOutcomeAdvisesToCheckFirst(t *testing.T) {
	if e, _ := EncodeError(ErrUnknown); strings.Contains(e.Message, "safe") ||
		!strings.Contains(e.Message, "orchctl events") {
		t.Errorf("message = %q, want the advice to check the events", e.Message)
	}
}

// A second rollback without --to would return to the revision that the first has left.
func TestRollbackWithUnknownOutcomeIsNotCalledSafeToRepeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := rollBackWithLostResponse(t, ErrNoLeader)
		if !errors.Is(err, ErrUnknown) || strings.Contains(err.Error(), "which is safe") || !strings.Contains(err.Error(), "--to 1") {
			t.Errorf("error = %v, want an unknown outcome with the advice to pass --to 1", err)
		}
	})
}
