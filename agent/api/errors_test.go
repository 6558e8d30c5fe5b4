package api

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"orch/fsm"
)

func TestMessagesOmitTheErrorCategory(t *testing.T) {
	for _, category := range categoryErrors {
		e, _ := EncodeError(fmt.Errorf("service web: %w: something is invalid", category))
		if want := "service web: something is invalid"; e.Message != want || !errors.Is(e, category) {
			t.Errorf("%v: got %q with code %s, want %q and the category's code", category, e.Message, e.Code, want)
		}
	}
	e, _ := EncodeError(fmt.Errorf("%w: %q", fsm.ErrNoSuchNode, "n9"))
	if want := `no such node: "n9"; run 'orchctl node ls' to list nodes`; e.Message != want {
		t.Errorf("message = %q, want %q", e.Message, want)
	}
}

// The leader dies after it has received the command.
func TestLostResponseIsUnknownOutcome(t *testing.T) {
	dies := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer dies.Close()
	c := NewClient(strings.TrimPrefix(dies.URL, "http://"), nil)
	defer c.Close()
	if _, err := c.Propose(t.Context(), fsm.Note{ID: "x", What: "note"}); !errors.Is(err, ErrUnknown) || errors.Is(err, ErrNoLeader) {
		t.Errorf("%v, want an unknown outcome", err)
	}
}

// The random operator got this message from a drain through a leader that was being partitioned.
func TestUnknownOutcomeIsNamedOnce(t *testing.T) {
	e, _ := EncodeError(fmt.Errorf("%w: transfer leadership: %w", ErrUnknown, errors.New("outcome unknown: timeout")))
	if want := "transfer leadership: outcome unknown: timeout; "; e.Code != "outcome_unknown" || !strings.HasPrefix(e.Message, want) {
		t.Errorf("error = %+v, want outcome_unknown and a message that starts with %q", e, want)
	}
}

// A repeated restart or job runs again.
func TestUnknownOutcomeAdvisesToCheckFirst(t *testing.T) {
	if e, _ := EncodeError(ErrUnknown); strings.Contains(e.Message, "safe") ||
		!strings.Contains(e.Message, "orchctl events") {
		t.Errorf("message = %q, want the advice to check the events", e.Message)
	}
}
