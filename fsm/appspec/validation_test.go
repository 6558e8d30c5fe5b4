package appspec

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestValidateNamesTheKey(t *testing.T) {
	for key, edit := range map[string]func(*Spec){
		"name":                         func(s *Spec) { s.Name = "Acts" },
		"image":                        func(s *Spec) { s.Image = "a b" },
		"user":                         func(s *Spec) { s.User = "a/b" },
		"container_port":               func(s *Spec) { s.ContainerPort = 70000 },
		"port_base":                    func(s *Spec) { s.PortBase = 80 },
		"health.path":                  func(s *Spec) { s.Health.Path = "health" },
		"health.timeout":               func(s *Spec) { s.Health.Timeout = Duration(31 * time.Second) },
		"health.failures":              func(s *Spec) { s.Health.Failures = -1 },
		"health.host":                  func(s *Spec) { s.Health.Host = "a b" },
		"health.start_timeout":         func(s *Spec) { s.Health.StartTimeout = 1 },
		"health.silence":               func(s *Spec) { s.Health.Silence = 1 },
		"rollout.steady":               func(s *Spec) { s.Rollout.Steady = Duration(2 * time.Hour) },
		"scale.max":                    func(s *Spec) { s.Scale.Max = 501 },
		"scale.min":                    func(s *Spec) { s.Scale.Min = 11 },
		"scale.window":                 func(s *Spec) { s.Scale.Window = Duration(time.Hour) },
		"scale.cooldown":               func(s *Spec) { s.Scale.Cooldown = Duration(time.Hour) },
		"scale.requests_per_container": func(s *Spec) { s.Scale.RequestsPerContainer = -1 },
		"resources.memory_mib":         func(s *Spec) { s.Resources.MemoryMiB = 1 },
		"resources.cpus":               func(s *Spec) { s.Resources.CPUs = -2 },
		"resources.pids":               func(s *Spec) { s.Resources.Pids = 1 },
		"scale.in_flight":              func(s *Spec) { s.Scale.InFlight = -1 },
		"scale.cpu":                    func(s *Spec) { s.Scale.CPU = 101 },
		"turn":                         func(s *Spec) { s.Turn = "random" },
		"max_body":                     func(s *Spec) { s.MaxBody = -2 },
		"timeout":                      func(s *Spec) { s.Timeout = 1 },
		"drain":                        func(s *Spec) { s.Drain = -1 },
		"grace":                        func(s *Spec) { s.Grace = -1 },
		"hosts[1]":                     func(s *Spec) { s.Hosts = []string{"shop.example.com", "http://shop.example.com"} },
		"routes[1]":                    func(s *Spec) { s.Routes = []string{"/", "x"} },
		"uncounted[0]":                 func(s *Spec) { s.Uncounted = []string{"?"} },
		"volumes[0].name":              func(s *Spec) { s.Volumes = []Volume{{Name: "../x", Target: "/data"}} },
		"volumes[0].target":            func(s *Spec) { s.Volumes = []Volume{{Name: "x", Target: "data"}} },
		"env.A=B":                      func(s *Spec) { s.Env = map[string]string{"A=B": "1"} },
	} {
		s := Spec{Name: "acts", Image: "acts:1"}.WithDefaults()
		edit(&s)
		var faults SpecError
		if err := s.Validate(); !errors.As(err, &faults) || len(faults) != 1 || faults[0].Key != key || faults[0].Want == "" {
			t.Errorf("%s: %v", key, err)
		}
	}
	var none SpecError
	if err := (Spec{}).WithDefaults().Validate(); !errors.As(err, &none) || len(none) != 2 || !strings.Contains(err.Error(), "; ") {
		t.Errorf("nothing but defaults: %v", err)
	}
}

func TestWorkersExcludeInFlight(t *testing.T) {
	spec := Spec{Name: "web", Image: "web", Scale: Scale{Workers: 4, CPU: 50}}.WithDefaults()
	if err := spec.Validate(); err != nil {
		t.Fatal(err)
	}

	spec.Scale.InFlight = 3
	if err := spec.Validate(); err == nil || !strings.Contains(err.Error(), "beside scale.workers") {
		t.Errorf("error = %v, want one that names both keys", err)
	}
}
