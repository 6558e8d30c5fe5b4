package runner

import (
	"strings"
	"testing"
	"unicode/utf8"

	"orch/fsm"
)

// The end is where an engine states the actual error.
func TestTruncatedReasonKeepsItsEnd(t *testing.T) {
	const short, end = "exit code 3", `exec: "/nope": stat /nope: no such file or directory`
	if got := truncateReason(17, short); got != short {
		t.Errorf("short reason = %q, want it unchanged", got)
	}
	for n := range 4 { // a cut within a character
		long := "start: Error response from daemon: " + strings.Repeat("x", n) + strings.Repeat("é世", 99) + end
		got := truncateReason(17, long)
		if len(got) > fsm.MaxReason || !utf8.ValidString(got) || !strings.HasPrefix(got, "start: Error response") ||
			!strings.HasSuffix(got, end) {
			t.Errorf("%d bytes: %q", len(got), got)
		}
	}
}

func TestLongReasonStaysWholeFromLevel18(t *testing.T) {
	reason := "can not run on n1: pull shop:1: " + strings.Repeat("wrapped error: ", 20) + "connection refused"
	input := planInput{row: &fsm.Container{}, level: 18}
	if got := input.observation(fsm.Stopped, fsm.CauseOther, reason).Reason; got != reason {
		t.Errorf("reason = %q, want %q", got, reason)
	}
}

func TestContainerOnOldAddressIsReplaced(t *testing.T) {
	row := fsm.Container{Service: "web", Number: 1, Generation: 1, Desired: fsm.Running, Observed: fsm.Running}
	c := Container{State: stateRunning, HostIP: "10.0.0.1", Labels: map[string]string{LabelGeneration: "1", LabelCreated: "0"}}
	for hostIP, want := range map[string]actionVerb{"10.0.0.2": verbStop, "10.0.0.1": verbNone, "": verbNone} {
		if a := planAction(planInput{row: &row, present: []Container{c}, hostIP: hostIP}); a.verb != want {
			t.Errorf("on a node at %q: action = %+v, want %q", hostIP, a, want)
		}
	}
}
