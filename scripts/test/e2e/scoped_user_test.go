package e2e

import (
	"context"
	"strings"
	"testing"

	"orch/scripts/testkit/testcluster"
)

// checkScopedUser checks that another node enforces a scope, and that the user goes with its last project.
func checkScopedUser(t *testing.T, ctx context.Context, n1, n2 *testcluster.Node) {
	if out, err := n1.Ctl(ctx, "project", "create", "staging"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	ci := grantAndLogIn(t, ctx, n1, "ci", "admin", "--project", "staging")
	for line, want := range map[string]string{"project ls": "staging", "scale acts 3 --project=": "no such service", "token show": "scoped to project staging"} {
		if out, _ := ci.ctl(ctx, strings.Fields("--addr "+n2.IP+":7480 "+line)...); !strings.Contains(out, want) {
			t.Errorf("%s = %q, want %q", line, out, want)
		}
	}
	if out, err := n2.Ctl(ctx, "project", "rm", "staging", "--yes"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if out, err := ci.ctl(ctx, "--addr", n2.IP+":7480", "ps"); err == nil || !strings.Contains(out, "has no access") {
		t.Errorf("after the removal of the project: %v, %s", err, out)
	}
}
