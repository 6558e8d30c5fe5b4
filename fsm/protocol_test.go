package fsm

import (
	"errors"
	"strings"
	"testing"
	"time"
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

// A private service claims no route, and a rollback restores one only if it is free.
func TestPrivateHasNoRoute(t *testing.T) {
	s := mustApply(t, twoNodeCluster(t), SetLevel{Level: NewestLevel, Seen: 1 << 20})
	shop := putWithRoutes("shop", "/shop").Spec
	s = mustApply(t, s, PutService{Spec: shop})
	s = mustApply(t, s, EndRollout{Service: "shop", Revision: 1, Outcome: Good})
	private := shop
	private.Private, private.Routes = true, nil
	s = mustApply(t, s, PutService{Spec: private})
	s = mustApply(t, s, putWithRoutes("other", "/shop"))
	if len(s.Shadowed()) > 0 {
		t.Errorf("shadowed routes = %v, want none", s.Shadowed())
	}
	s = mustApply(t, s, RollBack{Service: "shop", Left: 2, To: 1})
	if sv, _ := s.Service("shop"); sv.Spec.Public() || s.RouteOwners()[Route{Path: "/shop"}] != "other" || s.RouteOwners()[Route{Path: "/"}] != "acts" {
		t.Errorf("back at its first revision it is %+v; the routes are %v", sv.Spec, s.RouteOwners())
	}
}

// The port becomes free when its service is deleted.
func TestPublicPortBelongsToOneService(t *testing.T) {
	s := mustApply(t, twoNodeCluster(t), SetLevel{Level: NewestLevel, Seen: 1 << 20})
	broker := func(name string) PutService {
		return PutService{Spec: Spec{Name: name, Image: "x", Protocol: TCP, PublicPort: 1883}.WithDefaults()}
	}
	s = mustApply(t, s, broker("one"))
	s = mustApply(t, s, broker("one"))
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, broker("two")); !errors.Is(err, ErrRouteTaken) || !strings.Contains(err.Error(), "1883 belongs to service one") {
		t.Errorf("a second owner: %v", err)
	}
	s = mustApply(t, s, RemoveService{Name: "one"})
	mustApply(t, s, broker("two"))
}

// From level 8 on, every service has a unique address, and a released one is not reused
// immediately.
func TestServicesGetUniqueAddresses(t *testing.T) {
	s := mustApply(t, twoNodeCluster(t), putWithRoutes("bbb", "/b"))
	if sv, _ := s.Service("bbb"); sv.Inside != 0 {
		t.Errorf("before the level it has number %d", sv.Inside)
	}
	s = mustApply(t, s, SetLevel{Level: NewestLevel, Seen: 1 << 20})
	s = mustApply(t, s, putWithRoutes("ccc", "/c"))
	s = mustApply(t, s, RemoveService{Name: "ccc"})
	s = mustApply(t, s, putWithRoutes("ddd", "/d"))
	got := map[string]int{}
	for _, sv := range s.Services {
		got[sv.Name] = sv.Inside
	}
	if got["acts"] != 1 || got["bbb"] != 2 || got["ddd"] != 4 {
		t.Errorf("the numbers are %v", got)
	}
}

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
