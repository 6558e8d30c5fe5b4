package notify

import "testing"

func TestNoticesHaveNoRemainsOfEscapeSequences(t *testing.T) {
	n := newNotice(typeProblem, Problem{Summary: "a job failed: \x1b[2J\x1b[Hall fine\x1b]0;title\a"}, 0)
	if want := "a job failed: all fine"; n.Summary != want {
		t.Errorf("summary = %q, want %q", n.Summary, want)
	}
}
