package fsm

import (
	"strings"
	"testing"
)

func TestShortenedReasonHasOnlyWholeWords(t *testing.T) {
	const cause = `unable to start container process: exec: "/nope": stat /nope: no such file or directory`
	for reason, want := range map[string]string{
		"exit code 3": "exit code 3",
		"can not run on n1: start: Error response from daemon: failed to create task for container: runc create failed: " + cause: "can not run on n1: …: " + cause,
		"check failed: " + strings.Repeat("some output ", 30) + ": EOF":                                                           "check failed:" + strings.Repeat(" some output", 8) + " some …",
	} {
		if got := ShortenReason(reason, 80); got != want {
			t.Errorf("ShortenReason(%q) = %q, want %q", reason, got, want)
		}
	}
}

func TestQuotedReasonStaysWholeFromLevel18(t *testing.T) {
	reason := "not healthy within 1m of starting: check exited with code 1:" + strings.Repeat(" output", 30)
	for level, want := range map[int]string{ProjectLevel - 1: reason[:MaxReason], ProjectLevel: reason} {
		s := twoNodeCluster(t)
		s.Level = level
		s = mustApply(t, s, BackOff{Row: actsRow(t, s, 1).Row(), Reason: reason})
		if row, event := actsRow(t, s, 1).Reason, s.Events[len(s.Events)-1].Reason; row != want || event != want {
			t.Errorf("level %d: reasons = %q and %q, want %q", level, row, event, want)
		}
	}
}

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
