package fsm

import (
	"slices"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func TestSecretArguments(t *testing.T) {
	s := appspec.Spec{Name: "a", Image: "a", Command: []string{"-p${secret:one}", "${secret:two}"},
		SecretArgs: map[string]string{"one": `a"bcd`, "two": "${secret:one}"}, SecretEnv: map[string]string{"one": "x"}}.WithDefaults()
	if got, want := s.ExpandSecrets(s.Command), []string{`-pa"bcd`, "${secret:one}"}; !slices.Equal(got, want) || s.Validate() != nil {
		t.Errorf("command = %q, Validate = %v, want %q", got, s.Validate(), want)
	}
	if got, want := redactSpecSecrets(s, `exec "-pa\"bcd": a"bcd`), `exec "-p(secret)": (secret)`; got != want {
		t.Errorf("redacted text = %s, want %s", got, want)
	}
	named, _ := s.MapSecrets(func(_, name, _ string) (string, error) { return name, nil })
	if named.SecretArgs["one"] == named.SecretEnv["one"] || s.SecretArgs["one"] != `a"bcd` {
		t.Errorf("MapSecrets gave %q and left %q, want a name of its own and no change", named.SecretArgs, s.SecretArgs)
	}
	s.Before = []string{"${secret:three}"}
	if err := s.Validate(); err == nil || !strings.Contains(err.Error(), "before[0]: expected a reference to one of the secrets one, two") {
		t.Errorf("with an undefined secret: Validate = %v", err)
	}
	s.SecretArgs["three"], s.Before = strings.Repeat("x", 1024), []string{strings.Repeat("${secret:three}", 1025)}
	if err := s.Validate(); err == nil || !strings.Contains(err.Error(), "1 MiB into a command, got ${secret:three}") {
		t.Errorf("with a secret that is repeated too often: Validate = %v", err)
	}
	if s.SecretArgs = nil; s.Validate() != nil || !slices.Equal(s.ExpandSecrets(s.Before), s.Before) {
		t.Errorf("without secrets: Validate = %v, before = %q, want ordinary text", s.Validate(), s.ExpandSecrets(s.Before))
	}
}

func TestVariableNamesOfDockerNeedComposeLevel(t *testing.T) {
	for name, valid := range map[string]bool{"Logging:Level": true, "2FA": true, "a[0]": true, "": false, "a=b": false, "a\n": false} {
		s := appspec.Spec{Name: "a", Image: "a", Env: map[string]string{name: "x"}}.WithDefaults()
		if level, _ := RequiredLevel(PutService{Spec: s}); (s.Validate() == nil) != valid || valid && level != appspec.ComposeLevel {
			t.Errorf("%q: Validate = %v at level %d, want valid = %v", name, s.Validate(), level, valid)
		}
	}
}

func TestChangedSecretAffectsOnlyTheCommandThatUsesIt(t *testing.T) {
	spec := func(changed string) appspec.Spec {
		s := appspec.Spec{Name: "acts", Image: "acts:2", Command: []string{"${secret:command}"}, Before: []string{"${secret:before}"},
			Jobs:       map[string]appspec.Job{"backup": {Schedule: "@daily", Command: []string{"${secret:job}"}}},
			SecretArgs: map[string]string{"command": "old", "before": "old", "job": "old"}}.WithDefaults()
		s.SecretArgs[changed] = "new"
		return s
	}
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: appspec.ComposeLevel, Seen: s.Applied})
	s = mustApply(t, s, PutService{Spec: spec("unused")})
	first := actsService(t, s).Newest()
	for name, want := range map[string][2]bool{"command": {true, true}, "before": {false, true}, "job": {false, false}} {
		next := actsService(t, mustApply(t, s, PutService{Spec: spec(name)})).Newest()
		if got := [2]bool{next.Build != first.Build, next.TaskID() != first.TaskID()}; got != want || next.Spec.SecretArgs[name] != "new" {
			t.Errorf("secret %s: new containers and new before command = %v, want %v", name, got, want)
		}
	}
}
