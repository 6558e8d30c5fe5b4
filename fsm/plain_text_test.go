package fsm

import "testing"

func TestCommandArgumentIsOneWord(t *testing.T) {
	for _, value := range []string{"web", "DATABASE_URL", "registry.example:5000/a/b-c:1@sha256:ab"} {
		if got := CommandArgument(value, "NAME"); got != value {
			t.Errorf("CommandArgument(%q) = %q, want it unchanged", value, got)
		}
	}
	for _, value := range []string{"", "--all", "a b", "a;b", "$(a)", "`a`", "a'b", "a\n", "a>b", "a*", "~"} {
		if got := CommandArgument(value, "NAME"); got != "NAME" {
			t.Errorf("CommandArgument(%q) = %q, want the placeholder", value, got)
		}
	}
}
