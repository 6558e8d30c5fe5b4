package fsm

import "testing"

// Workers and the leader may run different releases, and the leader matches these prefixes.
func TestReasonPrefixesAreAsReleased(t *testing.T) {
	for got, want := range map[string]string{
		ReasonExposedPort: "the image exposes port ",
		ReasonCannotRun:   "can not run on ",
		ReasonNoEngine:    "the container engine does not answer: ",
	} {
		if got != want {
			t.Errorf("prefix = %q, want %q", got, want)
		}
	}
}
