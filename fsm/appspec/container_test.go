package appspec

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

func TestDockerOptionsAreValidated(t *testing.T) {
	for key, s := range map[string]Spec{
		"extra_hosts[1]":              {ExtraHosts: []string{"a:::1", "b:example.com"}},
		"extra_hosts[0]":              {ExtraHosts: []string{"a\nb:10.0.0.1"}},
		"extra_hosts[2]":              {ExtraHosts: []string{"a:0.10.199.255", "b:2001:db8::7", "c:10.0.0.256"}},
		"dns_search[0]":               {DNSSearch: []string{"a b"}},
		"group_add[1]":                {GroupAdd: []string{"video", "a:b"}},
		"sysctls.net.ipv4.ip_forward": {Sysctls: map[string]string{"net.ipv4.ip_forward": "1", "net.core.somaxconn": "1024"}},
		"sysctls.net.core.somaxconn":  {Sysctls: map[string]string{"net.core.somaxconn": "many"}},
		"tmpfs_options./a":            {Tmpfs: []string{"/a"}, TmpfsOptions: map[string]string{"/a": "size=1g,rbind"}},
		"tmpfs_options./b":            {TmpfsOptions: map[string]string{"/b": "exec"}},
		"resources.swap_mib":          {Resources: Resources{SwapMiB: -2}},
		"health.fallback":             {Health: Health{Fallback: HealthCommand}},
		"health.ignore_after":         {Health: Health{IgnoreAfter: -1}},
	} {
		s.Name, s.Image = "web", "web:1"
		if faults, _ := s.WithDefaults().Validate().(SpecError); len(faults) != 1 || faults[0].Key != key {
			t.Errorf("faults = %v, want one for %s", faults, key)
		}
	}
}
