package fsm

import (
	"errors"
	"strings"
	"testing"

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
