package fsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestHostsAreValidated(t *testing.T) {
	const name = "a name such as shop.example.com"
	many := make([]string, MaxHosts+1)
	for i := range many {
		many[i] = fmt.Sprintf("s%d.example.com", i)
	}
	for _, c := range []struct {
		hosts []string
		want  string // part of the only fault; empty if the hosts are valid
	}{
		{[]string{"shop.example.com", "*.shop.example.com", "localhost", "my_shop.example", "xn--mnchen-3ya.de", "10.0.0.1", "4.example", "r3---sn-x.example"}, ""},
		{[]string{"Shop.Example.com."}, ""},
		{many[:MaxHosts], ""},
		{many, "hosts: expected at most 100 entries, got 101; *.example.com"},
		{[]string{""}, `hosts[0]: expected ` + name},
		{[]string{"http://shop.example.com"}, `hosts[0]: expected only the name shop.example.com, got "http://shop.example.com"`},
		{[]string{"https://shop.example.com:8443/"}, `only the name shop.example.com, got "https://shop.example.com:8443/"; it applies to every port`},
		{[]string{"shop.example.com/x"}, `only the name shop.example.com, got "shop.example.com/x"; put paths under routes`},
		{[]string{"shop.example.com:80"}, `only the name shop.example.com, got "shop.example.com:80"; it applies to every port`},
		{[]string{"10.0.0.1:80"}, `only the name 10.0.0.1, got "10.0.0.1:80"; it applies to every port`},
		{[]string{"::1"}, "omit hosts to serve an IPv6 address"},
		{[]string{"[::1]:80"}, "omit hosts to serve an IPv6 address"},
		{[]string{"*"}, "omit hosts to serve any host"},
		{[]string{"*."}, "omit hosts to serve any host"},
		{[]string{"shop.*.com"}, name},
		{[]string{"*shop.example.com"}, name},
		{[]string{"*.*.com"}, name},
		{[]string{"shop..com"}, name},
		{[]string{"-shop.com"}, name},
		{[]string{"shop example"}, name},
		{[]string{"münchen.de"}, name}, // package specfile converts it to Punycode first
		{[]string{"10.0.1"}, name},
		{[]string{"10.0.0.256"}, name},
		{[]string{"*.0.0.1"}, name},
		{[]string{strings.Repeat("a", 64) + ".com"}, name},
		{[]string{strings.Repeat("a.", 127) + "com"}, name},
		{[]string{"a.example", "b.example", "A.example."}, `hosts[2]: "A.example." duplicates hosts[0]: list it once`},
	} {
		err := Spec{Name: "shop", Image: "shop:1", Hosts: c.hosts}.WithDefaults().Validate()
		var faults SpecError
		switch {
		case c.want == "" && err != nil:
			t.Errorf("%.3q: %v", c.hosts, err)
		case c.want != "" && (!errors.As(err, &faults) || len(faults) != 1 || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%.3q: %v, want %q", c.hosts, err, c.want)
		}
	}
	wide := Spec{Name: "shop", Image: "shop:1", Hosts: many[:51], Routes: slices.Repeat([]string{"/x"}, 20)}.WithDefaults()
	if err := wide.Validate(); err == nil || !strings.Contains(err.Error(), "at most 1000 combinations of hosts and routes, got 1020") {
		t.Errorf("too many of both: %v", err)
	}
}

// A valid host stays valid when it is normalized. An invalid one gets an explanation, and any name
// suggested in it is valid.
func FuzzHost(f *testing.F) {
	for _, h := range []string{"shop.example.com", "*.Example.com.", "http://a.example:80/x?y#z", "::1", "10.0.0.1", "é.example", "*.", "a/b:c"} {
		f.Add(h)
	}
	f.Fuzz(func(t *testing.T, h string) {
		normal := NormalHost(h)
		if ValidHost(h) {
			if !ValidHost(normal) || NormalHost(normal) != normal || strings.ContainsAny(normal, "/: ") {
				t.Errorf("%q becomes %q", h, normal)
			}
			return
		}
		want := expectedHost(h)
		if proposed, ok := strings.CutPrefix(want, "only the name "); ok {
			if proposed, _, _ = strings.Cut(proposed, "; "); !ValidHost(proposed) {
				t.Errorf("%q: %s", h, want)
			}
		}
		if want == "" {
			t.Errorf("%q is refused without an explanation", h)
		}
	})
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
	back := func(s *State) Spec {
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
				PutService{Spec: drawHostsAndRoutes(t, s, Spec{Name: service, Image: "x"}.WithDefaults())},
				PutService{Spec: drawHostsAndRoutes(t, s, Spec{Name: service, Image: "x"}.WithDefaults())},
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
