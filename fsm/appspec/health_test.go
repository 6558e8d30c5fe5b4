package appspec

import (
	"strings"
	"testing"
	"time"
)

// Starting a command takes longer than a request.
func TestCommandHealthCheckHasLongerTimeout(t *testing.T) {
	command := []string{"pg_isready"}
	for want, s := range map[time.Duration]Spec{
		750 * time.Millisecond: {}, 5 * time.Second: {Health: Health{Command: command}}, 2 * time.Second: {Health: Health{Command: command}, Timeout: Duration(2 * time.Second)},
		time.Second: {Health: Health{Command: command, Timeout: Duration(time.Second)}},
	} {
		s.Name, s.Image = "a", "b"
		s = s.WithDefaults()
		if got := time.Duration(s.Health.Timeout); got != want || s.Validate() != nil {
			t.Errorf("%s, want %s: %v", got, want, s.Validate())
		}
	}
}

func TestProbesAreValidated(t *testing.T) {
	for want, change := range map[string]func(*Spec){
		"":                                     func(s *Spec) { s.Ready, s.Rollout.Check = &Probe{Port: 1}, &Probe{Path: "/a?lag=1MB"} },
		"ready: needs a path":                  func(s *Spec) { s.Ready = &Probe{} },
		"ready.path: expected a path":          func(s *Spec) { s.Ready = &Probe{Path: "primary"} },
		"ready.path: expected a query":         func(s *Spec) { s.Ready = &Probe{Path: "/a?b c"} },
		"ready.port: expected a port":          func(s *Spec) { s.Ready = &Probe{Port: 65536} },
		"ready.command: cannot be combined":    func(s *Spec) { s.Ready = &Probe{Port: 1, Command: []string{"true"}} },
		"rollout.check.command[0]: expected a": func(s *Spec) { s.Rollout.Check = &Probe{Command: []string{""}} },
		"health.port: expected a port":         func(s *Spec) { s.Health.Port = -1 },
		"health.port: cannot be set":           func(s *Spec) { s.Health.Port, s.Health.Command = 1, []string{"true"} },
	} {
		s := Spec{Name: "db", Image: "db:1"}.WithDefaults()
		change(&s)
		if err := s.Validate(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("Validate = %v, want %q", err, want)
		}
	}
}
