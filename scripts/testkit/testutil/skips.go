package testutil

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// Missing ends a test that lacks a program, a commit or root. The message says how to get it. The test is
// skipped, but fails with CI=true, which CI and the release check set.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	reason := fmt.Sprintf(format, args...)
	if os.Getenv("CI") == "true" {
		t.Fatal(reason + " (with CI=true, the test fails instead of being skipped)")
	}
	t.Skip(reason)
}

// NotApplicable skips a test for a reason that no installation removes: the kernel lacks a feature, or the
// test belongs to another target of the Makefile. The summary of CI lists it.
func NotApplicable(t testing.TB, format string, args ...any) {
	t.Helper()
	reason := fmt.Sprintf(format, args...)
	oneLine := strings.Join(strings.Fields(reason), " ")
	t.Attr("not-applicable", oneLine) // see scripts/run/stages
	t.Skip(reason)
}
