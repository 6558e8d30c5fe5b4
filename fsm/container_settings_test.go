package fsm

import (
	"errors"
	"testing"
)

// Invalid settings are reported by key, and no capability beyond Docker's defaults is allowed.
func TestContainerSettingsAreValidated(t *testing.T) {
	good := Spec{Name: "acts", Image: "acts:1", Entrypoint: []string{"/acts", "--y"}, WorkingDir: "/srv",
		StopSignal: "SIGQUIT", Tmpfs: []string{"/run"}, ReadOnly: new(false), StripPrefix: true,
		Capabilities: []string{"CHOWN", "SETUID"}, Labels: map[string]string{"team": "photos"}}.WithDefaults()
	if err := good.Validate(); err != nil || !good.Writable() {
		t.Fatal(err)
	}
	for key, edit := range map[string]func(*Spec){
		"entrypoint[0]":   func(s *Spec) { s.Entrypoint = []string{"", "a"} },
		"working_dir":     func(s *Spec) { s.WorkingDir = "srv" },
		"stop_signal":     func(s *Spec) { s.StopSignal = "quit" },
		"tmpfs[0]":        func(s *Spec) { s.Tmpfs = []string{"/"} },
		"tmpfs[1]":        func(s *Spec) { s.Tmpfs = []string{"/run", "/run"} },
		"tmpfs":           func(s *Spec) { s.Tmpfs = make([]string, maxTmpfs+1) },
		"capabilities[0]": func(s *Spec) { s.Capabilities = []string{"SYS_ADMIN"} },
		"labels":          func(s *Spec) { s.Labels = map[string]string{"orch.node": "n9"} },
	} {
		s := good
		edit(&s)
		var faults SpecError
		if !errors.As(s.Validate(), &faults) || faults[0].Key != key {
			t.Errorf("%s: %v", key, s.Validate())
		}
	}
	all := Spec{Capabilities: []string{"CHOWN", AllCapabilities}}
	if got := all.EffectiveCapabilities(); len(got) != len(DefaultCapabilities) || len(good.EffectiveCapabilities()) != 2 {
		t.Errorf("effective capabilities = %v and %v, want all defaults and the two listed", got, good.EffectiveCapabilities())
	}
	for _, typed := range []string{"cap_chown", " CHOWN", "CAP_CHOWN"} {
		if got := NormalCapability(typed); got != "CHOWN" {
			t.Errorf("%q is %s", typed, got)
		}
	}
}
