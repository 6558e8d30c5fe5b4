package exec

import (
	"context"
	"strings"
	"testing"

	"orch/agent/control"
	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/fixture"
)

func TestHealthCommandOutputHasNoSecretsOrEscapes(t *testing.T) {
	eng, row := fixture.StartProcess(t)
	spec := appspec.Spec{SecretEnv: map[string]string{"TOKEN": "correct-horse-battery"}}
	v := &fsm.State{}
	v.Services = []fsm.Service{{Name: row.Service, Spec: spec, Revisions: []fsm.Revision{{Spec: spec}}}}
	run := withSecrets(func(ctx context.Context, row fsm.Container, command []string) (control.ExecResult, error) {
		return (&Service{Engine: eng}).runHealthCommand(ctx, runner.Name("c", row), command)
	}, func() *fsm.State { return v }, func(s appspec.Spec) (appspec.Spec, error) { return s, nil })
	for script, want := range map[string]string{
		`printf '\033[2Jbad correct-horse-battery\033]0;title\007'`: "bad (secret)",
		`printf 'correct-horse-battery%01010d' 0`:                   "(secret)" + strings.Repeat("0", 1010), // the engine keeps 1 KiB
	} {
		if result, err := run(t.Context(), row, []string{"sh", "-c", script + "; exit 1"}); err != nil || result.Output != want {
			t.Errorf("%s: output = %.40q, error = %v, want %.40q", script, result.Output, err, want)
		}
	}
}

func TestReadinessCheckKeepsItsSecretsDuringATrial(t *testing.T) {
	eng, row := fixture.StartProcess(t)
	old := &appspec.Probe{Command: []string{"test", "${secret:OLD}", "=", "horse"}}
	v := &fsm.State{}
	v.Services = []fsm.Service{{Name: row.Service, Revisions: []fsm.Revision{
		{Build: row.Build, Spec: appspec.Spec{Ready: old, SecretArgs: map[string]string{"OLD": "horse"}}},
		{Build: row.Build, Spec: appspec.Spec{Ready: &appspec.Probe{Path: "/ready"}},
			Trial: &fsm.CheckTrial{ReadyPending: true, Ready: old}},
	}}}
	run := withSecrets(func(ctx context.Context, row fsm.Container, command []string) (control.ExecResult, error) {
		return (&Service{Engine: eng}).runHealthCommand(ctx, runner.Name("c", row), command)
	}, func() *fsm.State { return v }, func(s appspec.Spec) (appspec.Spec, error) { return s, nil })
	if result, err := run(t.Context(), row, old.Command); err != nil || result.Code != 0 {
		t.Errorf("result = %+v, error = %v, want the old check to pass", result, err)
	}
}
