package fsm

import (
	"errors"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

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
	if sv, _ := s.Service("shop"); sv.Spec.Public() || s.RouteOwners()[appspec.Route{Path: "/shop"}] != "other" || s.RouteOwners()[appspec.Route{Path: "/"}] != "acts" {
		t.Errorf("back at its first revision it is %+v; the routes are %v", sv.Spec, s.RouteOwners())
	}
}

// The port becomes free when its service is deleted.
func TestPublicPortBelongsToOneService(t *testing.T) {
	s := mustApply(t, twoNodeCluster(t), SetLevel{Level: NewestLevel, Seen: 1 << 20})
	broker := func(name string) PutService {
		return PutService{Spec: appspec.Spec{Name: name, Image: "x", Protocol: appspec.TCP,
			PublicPort: 1883}.WithDefaults()}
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
	if sv, _ := s.Service("bbb"); sv.AddressNumber != 0 {
		t.Errorf("before the level it has number %d", sv.AddressNumber)
	}
	s = mustApply(t, s, SetLevel{Level: NewestLevel, Seen: 1 << 20})
	s = mustApply(t, s, putWithRoutes("ccc", "/c"))
	s = mustApply(t, s, RemoveService{Name: "ccc"})
	s = mustApply(t, s, putWithRoutes("ddd", "/d"))
	got := map[string]int{}
	for _, sv := range s.Services {
		got[sv.Name] = sv.AddressNumber
	}
	if got["acts"] != 1 || got["bbb"] != 2 || got["ddd"] != 4 {
		t.Errorf("the numbers are %v", got)
	}
}
