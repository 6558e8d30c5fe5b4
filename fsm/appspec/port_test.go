package appspec

import (
	"errors"
	"testing"
)

func TestProtocolIsValidated(t *testing.T) {
	for _, good := range []func(*Spec){
		func(s *Spec) { s.Private = true },
		func(s *Spec) { s.Protocol, s.PublicPort = TCP, 1883 },
		func(s *Spec) { s.Protocol, s.Private = TCP, true },
		func(s *Spec) { s.Health.Command = []string{"pg_isready"} },
	} {
		s := Spec{Name: "db", Image: "db:1"}
		good(&s)
		if err := s.WithDefaults().Validate(); err != nil {
			t.Error(err)
		}
	}
	for key, edit := range map[string]func(*Spec){
		"protocol":          func(s *Spec) { s.Protocol = "udp" },
		"hosts":             func(s *Spec) { s.Private, s.Hosts = true, []string{"a.example"} },
		"routes":            func(s *Spec) { s.Protocol, s.Routes = TCP, []string{"/"} },
		"public_port":       func(s *Spec) { s.Protocol, s.PublicPort = TCP, 65536 },
		"health.type":       func(s *Spec) { s.Health.Type = "ping" },
		"health.command":    func(s *Spec) { s.Health.Type = HealthCommand },
		"health.command[0]": func(s *Spec) { s.Health.Command = []string{""} },
		"health.interval":   func(s *Spec) { s.Health.Interval = 1 },
	} {
		s := Spec{Name: "db", Image: "db:1"}
		edit(&s)
		var faults SpecError
		if !errors.As(s.WithDefaults().Validate(), &faults) || len(faults) != 1 || faults[0].Key != key {
			t.Errorf("%s: %v", key, faults)
		}
	}
	for want, s := range map[string]Spec{
		HealthHTTP: {}, HealthTCP: {Protocol: TCP}, HealthGRPC: {Protocol: HTTP2}, HealthCommand: {Protocol: TCP, Health: Health{Command: []string{"x"}}}, HealthNone: {Health: Health{Type: HealthNone}},
	} {
		if got := s.HealthType(); got != want {
			t.Errorf("%+v has health check type %s, want %s", s, got, want)
		}
	}
}
