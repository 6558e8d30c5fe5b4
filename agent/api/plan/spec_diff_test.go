package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func TestDiffShowsShellOperatorsAsWritten(t *testing.T) {
	got := Diff(appspec.Spec{}, appspec.Spec{Before: []string{`a && b <in >out \u0026`}})
	if want := []Change{{"before", "", `["a && b <in >out \\u0026"]`}}; !slices.Equal(got, want) {
		t.Errorf("changes = %v, want %v", got, want)
	}
}

func TestDiffSpellsOutUnlimited(t *testing.T) {
	got := Diff(appspec.Spec{MaxBody: 1}, appspec.Spec{MaxBody: appspec.Unlimited})
	if want := []Change{{"max_body", "1", "unlimited"}}; !slices.Equal(got, want) {
		t.Errorf("changes = %v, want %v", got, want)
	}
}

// A diff shows that files differ, but not their content.
func TestFilesAreNotShownInADiff(t *testing.T) {
	a := appspec.Spec{Files: []appspec.File{{Target: "/a", Content: "hunter2"}, {Target: "/b"}}}
	b := appspec.Spec{Files: []appspec.File{{Target: "/a", Content: "hunter3"}, {Target: "/c", Content: "hunter4"}}}
	want := []Change{{"files./a", "(old value)", "(new value)"}, {"files./b", "(old value)", ""}, {"files./c", "", "(new value)"}}
	if got := Diff(a, b); !slices.Equal(got, want) {
		t.Errorf("changes = %v, want %v", got, want)
	}
}

// Environment values are hidden when they are added, changed or removed.
func TestDiffHidesValues(t *testing.T) {
	a := appspec.Spec{Env: map[string]string{"GONE": "hunter1", "OTHER": "hunter2", "SAME": "hunter3"}}
	b := appspec.Spec{Env: map[string]string{"OTHER": "hunter4", "SAME": "hunter3", "NEW": "hunter5"}}
	got := Diff(a, b)
	want := []Change{{"env.GONE", "(old value)", ""}, {"env.NEW", "", "(new value)"}, {"env.OTHER", "(old value)", "(new value)"}}
	if !slices.Equal(got, want) || strings.Contains(fmt.Sprint(got), "hunter") {
		t.Errorf("changes = %+v, want the values hidden", got)
	}
}

func TestDiffShowsEachAlertRule(t *testing.T) {
	got := Diff(appspec.Spec{Alert: appspec.AlertRules{Errors: "5%"}},
		appspec.Spec{Alert: appspec.AlertRules{Errors: "off", P95: "2s"}})
	if want := []Change{{"alert.errors", "5%", "off"}, {"alert.p95", "", "2s"}}; !slices.Equal(got, want) {
		t.Errorf("changes = %v, want %v", got, want)
	}
}

func TestDiffTellsKeepAliveAndBufferFromTheirDefaults(t *testing.T) {
	got := Diff(appspec.Spec{}, appspec.Spec{KeepAlive: new(true), Buffer: new(false)})
	if want := []Change{{"buffer", "", "false"}, {"keep_alive", "", "true"}}; !slices.Equal(got, want) {
		t.Errorf("changes = %v, want %v", got, want)
	}
}
