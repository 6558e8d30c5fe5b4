package api

import (
	"errors"
	"fmt"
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
