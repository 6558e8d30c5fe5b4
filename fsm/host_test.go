package fsm

import (
	"errors"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

func putWithHosts(name string, hosts []string, routes ...string) PutService {
	c := putWithRoutes(name, routes...)
	c.Spec.Hosts = hosts
	return c
}

func atLevel6(t *testing.T) *State {
	return mustApply(t, twoNodeCluster(t), SetLevel{Level: 6, Seen: 1 << 20})
}

// Spelling does not matter. Other services may have the same routes for other hosts, or for any
// host.
func TestHostWithARouteBelongsToOneService(t *testing.T) {
	s := mustApply(t, atLevel6(t), putWithHosts("shop", []string{"shop.example.com", "*.shop.example.com"}))
	s = mustApply(t, s, putWithHosts("cart", []string{"shop.example.com"}, "/cart"))
	s = mustApply(t, s, putWithHosts("blog", []string{"example.com"}))
	for _, hosts := range [][]string{{"shop.example.com"}, {"SHOP.example.com."}, {"new.example.com", "*.Shop.example.com"}} {
		_, _, err := Apply(s, s.Applied+1, 1, s.Stamp, putWithHosts("other", hosts))
		if !errors.Is(err, ErrRouteTaken) || !strings.Contains(err.Error(), "shop.example.com/ belongs to service shop; give other its own routes or hosts") {
			t.Errorf("%v: %v", hosts, err)
		}
	}
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, putWithHosts("other", []string{"shop.example.com"}, "/cart/")); !errors.Is(err, ErrRouteTaken) {
		t.Errorf("/cart/ of a host that has /cart: %v", err)
	}
	if got := s.Shadowed(); len(got) > 0 {
		t.Errorf("shadowed routes = %v, want none", got)
	}
	last := s.Events[len(s.Events)-1]
	if last.Reason != "blog:1; answers to example.com" {
		t.Errorf("the event says %q", last.Reason)
	}
	s = mustApply(t, s, RemoveService{Name: "shop"})
	mustApply(t, s, putWithHosts("other", []string{"shop.example.com"}))
}

// A rollback restores the hosts that no other service has taken since.
func TestRollBackSkipsTakenHosts(t *testing.T) {
	s := mustApply(t, atLevel6(t), putWithHosts("shop", []string{"a.example", "b.example"}, "/", "/x"))
	s = mustApply(t, s, putWithHosts("shop", []string{"c.example"}))
	back := func(s *State) appspec.Spec {
		t.Helper()
		sv, _ := s.Service("shop")
		s = mustApply(t, s, RollBack{Service: "shop", Left: sv.Newest().Number, To: 1, Reason: "slow"})
		sv, _ = s.Service("shop")
		if last := s.Events[len(s.Events)-1].Reason; len(sv.Spec.Hosts) != 1 && !strings.HasSuffix(last, "slow; answers to "+strings.Join(sv.Spec.Hosts, ", ")) {
			t.Errorf("the event says %q", last)
		}
		if got := s.Shadowed(); len(got) > 0 {
			t.Errorf("shadowed routes = %v, want none", got)
		}
		return sv.Spec
	}
	for _, c := range []struct {
		taken         []PutService
		hosts, routes string
	}{
		{nil, "a.example b.example", "/ /x"},
		{[]PutService{putWithHosts("new", []string{"b.example"}, "/x")}, "a.example", "/ /x"},
		{[]PutService{putWithHosts("new", []string{"a.example", "b.example"}, "/x")}, "a.example b.example", "/"},
		{[]PutService{putWithHosts("new", []string{"a.example", "b.example"}, "/", "/x")}, "c.example", "/"},
	} {
		with := s
		for _, p := range c.taken {
			with = mustApply(t, with, p)
		}
		if got := back(with); strings.Join(got.Hosts, " ") != c.hosts || strings.Join(got.Routes, " ") != c.routes {
			t.Errorf("with %v: rolled back to %v %v, want %s %s", c.taken, got.Hosts, got.Routes, c.hosts, c.routes)
		}
	}
}

// This holds for every log that starts at level 2 or above.
func TestNoRouteHasTwoOwners(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := &State{Level: 6}
		for range 30 {
			service := oneOf(t, "a", "b", "c")
			sv, _ := s.Service(service)
			newest := sv.Newest().Number
			c := oneOf[Command](t,
				PutService{Spec: drawHostsAndRoutes(t, s, appspec.Spec{Name: service, Image: "x"}.WithDefaults())},
				PutService{Spec: drawHostsAndRoutes(t, s, appspec.Spec{Name: service, Image: "x"}.WithDefaults())},
				RollBack{Service: service, Left: newest, To: newest - min(newest, uint64(1+drawUniform(t, 3)))},
				RemoveService{Name: service},
			)
			s, _, _ = Apply(s, s.Applied+1, 1, s.Stamp+1, c)
			if got := s.Shadowed(); len(got) > 0 {
				t.Fatalf("after %+v: %v", c, got)
			}
		}
	})
}
