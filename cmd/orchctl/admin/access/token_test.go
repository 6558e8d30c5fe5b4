package access

import (
	"testing"
	"time"

	"orch/cmd/orchctl/cli"
)

func TestTokenProblemNamesTheCause(t *testing.T) {
	future, past := time.Now().Add(time.Hour), time.Now().Add(-time.Hour)
	for _, c := range []struct {
		uses    int
		expires time.Time
		want    string
	}{{1, future, ""}, {0, future, "it is used up"}, {1, past, "it expired at " + cli.FormatTime(past)}} {
		if got := tokenProblem(c.uses, c.expires); got != c.want {
			t.Errorf("tokenProblem(%d, %s) = %q, want %q", c.uses, c.expires, got, c.want)
		}
	}
}
