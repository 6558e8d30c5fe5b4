package fsm

import (
	"errors"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

func putWithRoutes(name string, routes ...string) PutService {
	s := appspec.Spec{Name: name, Image: name + ":1", Routes: routes}.WithDefaults()
	return PutService{Spec: s}
}

// Spelling does not matter. The route becomes free when its service is deleted.
func TestRouteBelongsToOneService(t *testing.T) {
	s := mustApply(t, twoNodeCluster(t), SetLevel{Level: 2, Seen: 1 << 20})
	for _, c := range []PutService{putWithRoutes("shop"), putWithRoutes("shop", "/x", "//")} {
		_, _, err := Apply(s, s.Applied+1, 1, s.Stamp, c)
		if !errors.Is(err, ErrRouteTaken) || !strings.Contains(err.Error(), "/ belongs to service acts") || !strings.Contains(err.Error(), "routes: [/shop]") {
			t.Errorf("%v: %v", c.Spec.Routes, err)
		}
	}
	s = mustApply(t, s, putWithRoutes("shop", "/shop"))
	for _, route := range []string{"/shop", "/shop/", "//shop", "/%73hop"} {
		if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, putWithRoutes("other", route)); !errors.Is(err, ErrRouteTaken) {
			t.Errorf("%s: %v", route, err)
		}
	}
	s = mustApply(t, s, putWithRoutes("shop", "/shop", "/cart"))
	s = mustApply(t, s, RemoveService{Name: "acts"})
	s = mustApply(t, s, putWithRoutes("front"))
	if got := s.RouteOwners()[appspec.Route{Path: "/"}]; got != "front" || len(s.Shadowed()) > 0 {
		t.Errorf("/ belongs to %q while acts is being deleted; shadowed routes = %v", got, s.Shadowed())
	}
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, putWithRoutes("acts")); !errors.Is(err, ErrRouteTaken) {
		t.Errorf("reapplying acts after its route was taken: %v, want ErrRouteTaken", err)
	}
}

// A state from the first release may have two services with one route. The older one owns it, both
// can be updated, and raising the level preserves their order.
func TestLegacyRouteConflictIsPreserved(t *testing.T) {
	s := mustApply(t, twoNodeCluster(t), putWithRoutes("aaa"))
	for _, level := range []int{1, 2} {
		s = mustApply(t, s, SetLevel{Level: level, Seen: 1 << 20})
		if got := s.RouteOwners()[appspec.Route{Path: "/"}]; got != "acts" {
			t.Errorf("level %d: / belongs to %q", level, got)
		}
		if got := s.Shadowed(); len(got) != 1 || got[0] != (Shadow{appspec.Route{Path: "/"}, "aaa", "acts"}) {
			t.Errorf("level %d: shadowed routes = %v", level, got)
		}
		for range MaxRevisions + 2 {
			for _, name := range []string{"acts", "aaa"} {
				c := putWithRoutes(name)
				c.Restart = string(rune('a'+s.Applied%26)) + name
				s = mustApply(t, s, c)
			}
		}
	}
	if got := s.RouteOwners()[appspec.Route{Path: "/"}]; got != "acts" {
		t.Errorf("after many revisions / belongs to %q", got)
	}
}

func TestRollBackSkipsTakenRoutes(t *testing.T) {
	s := mustApply(t, twoNodeCluster(t), SetLevel{Level: 2, Seen: 1 << 20})
	s = mustApply(t, s, putWithRoutes("shop", "/shop", "/cart"))
	s = mustApply(t, s, putWithRoutes("shop", "/shop"))
	s = mustApply(t, s, putWithRoutes("cart", "/cart"))
	s = mustApply(t, s, RollBack{Service: "shop", Left: 2, To: 1})
	if sv, _ := s.Service("shop"); len(sv.Spec.Routes) != 1 || sv.Spec.Routes[0] != "/shop" {
		t.Errorf("shop has %v", sv.Spec.Routes)
	}
	s = mustApply(t, s, putWithRoutes("shop", "/new"))
	s = mustApply(t, s, putWithRoutes("late", "/shop"))
	s = mustApply(t, s, RollBack{Service: "shop", Left: 4, To: 3})
	if sv, _ := s.Service("shop"); len(sv.Spec.Routes) != 1 || sv.Spec.Routes[0] != "/new" {
		t.Errorf("routes = %v, want the current ones, because the old ones are taken", sv.Spec.Routes)
	}
}

func TestUnreachableRedirectIsRefusedUnlessStored(t *testing.T) {
	for _, c := range []struct {
		sources string
		private bool
		want    string
	}{
		{"/cart /cart/old /%63art/older shop.example", false, ""},
		{"/", false, ""},
		{"/old", false, "add /old to routes"},
		{"/carts", false, "add /carts to routes"},
		{"/cart/old?page=1", false, "without ? or #"},
		{"*.shop.example", false, "without *"},
		{"/cart/old /cart/old/", false, "redirect./cart/old takes the same requests"},
		{"/ shop.example", false, "redirect./ takes the same requests"},
		{"/cart/old", true, "only a public HTTP service"},
	} {
		spec := appspec.Spec{Name: "cart", Hosts: []string{"shop.example", "*.shop.example"}, Routes: []string{"/cart"}, Private: c.private, Redirect: map[string]string{}}
		for from := range strings.FieldsSeq(c.sources) {
			spec.Redirect[from] = "https://other.example"
		}
		err := (&State{}).CheckRedirects(spec)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: err = %v, want %q", c.sources, err, c.want)
		}
		if err != nil && !strings.Contains(err.Error(), ": no request reaches this redirect: ") {
			t.Errorf("%s: err = %v, want it to say why the redirect is refused", c.sources, err)
		}
		stored := &State{Services: []Service{{Name: "cart", Spec: spec}}}
		if err := stored.CheckRedirects(spec); err != nil {
			t.Errorf("%s, stored by an earlier release: err = %v, want none", c.sources, err)
		}
	}
}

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
