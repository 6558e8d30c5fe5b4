package fsm

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

func composeCluster(t *testing.T) *State {
	s := mustApply(t, twoNodeCluster(t), SetLevel{Level: appspec.ComposeLevel, Seen: 1 << 20})
	return mustApply(t, s, PutNode{Node: Node{ID: "n3", Addr: "10.0.0.3", APIAddr: "10.0.0.3:9480", RaftAddr: "10.0.0.3:7481",
		GossipAddr: "10.0.0.3:7482", ProxyAddr: ":80"}})
}

// putWithPorts publishes each port as the container's port 80.
func putWithPorts(name string, ports ...int) PutService {
	spec := appspec.Spec{Name: name, Image: "x", Project: name + "-project", Private: true}
	for _, p := range ports {
		spec.Ports = append(spec.Ports, appspec.PublishedPort{Public: p, Container: 80})
	}
	return PutService{Spec: spec.WithDefaults()}
}

func wantRefusalText(t *testing.T, s *State, c Command, sentinel error, text string) {
	t.Helper()
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp+1000, c); !errors.Is(err, sentinel) || !strings.Contains(err.Error(), text) {
		t.Errorf("%T: error = %v, want %q with %q", c, err, sentinel, text)
	}
}

func TestPublishedPortHasOneOwner(t *testing.T) {
	s := mustApply(t, composeCluster(t), putWithPorts("blog", 3000, 8080))
	const taken = "port 8080 belongs to service blog of project blog-project"
	wantRefusalText(t, s, putWithPorts("shop", 8080), ErrRouteTaken, taken)
	wantRefusalText(t, s, PutService{Spec: appspec.Spec{Name: "mq", Image: "x", Protocol: appspec.TCP, PublicPort: 8080}.WithDefaults()}, ErrRouteTaken, taken)
	s = mustApply(t, s, putWithPorts("blog", 3000))
	if s = mustApply(t, s, putWithPorts("shop", 8080)); s.PortOwner(8080) != "shop" {
		t.Errorf("owner of the released port = %q, want shop", s.PortOwner(8080))
	}
}

func TestPortsOfTheNodesAreRefused(t *testing.T) {
	s := composeCluster(t)
	for port, text := range map[int]string{80: "routes: [/]", 7480: "node n1 uses it for its API", 9480: "node n3", 7481: "Raft", 7482: "gossip"} {
		wantRefusalText(t, s, putWithPorts("web", port), ErrOutOfRange, text)
	}
	mustApply(t, s, putWithPorts("web", 480, 8))
}

func TestPort443IsPublishedOrServesHTTPS(t *testing.T) {
	acme := SetACME{ACME: ACME{Directory: "https://acme.example", Key: "key"}}
	upload := PutCertificate{Names: []string{"a.example"}, Pair: KeyPair{Chain: []byte("chain"), Key: "key", Until: 1 << 50}}
	caddy := PutService{Spec: appspec.Spec{Name: "caddy", Image: "x", Protocol: appspec.TCP,
		PublicPort: 443}.WithDefaults()}
	for _, enableHTTPS := range []Command{acme, upload} {
		wantRefusalText(t, mustApply(t, composeCluster(t), enableHTTPS), putWithPorts("caddy", 443), ErrOutOfRange, "hosts")
		wantRefusalText(t, mustApply(t, composeCluster(t), caddy), enableHTTPS, ErrRouteTaken, "service caddy publishes port 443")

		// Earlier levels allowed both, and such a cluster keeps working.
		s := mustApply(t, twoNodeCluster(t), SetLevel{Level: appspec.ComposeLevel - 1, Seen: 1 << 20})
		s = mustApply(t, mustApply(t, s, enableHTTPS), caddy)
		s = mustApply(t, s, SetLevel{Level: appspec.ComposeLevel, Seen: 1 << 20})
		update := caddy
		update.Spec.Image = "y"
		mustApply(t, mustApply(t, mustApply(t, s, update), acme), upload)
	}
}

func TestPublicPortInContainerRangeNeedsComposeLevel(t *testing.T) {
	for port, want := range map[int]int{7999: 8, 8000: appspec.ComposeLevel, 8999: appspec.ComposeLevel, 9000: 8} {
		spec := appspec.Spec{Name: "mq", Image: "x", Protocol: appspec.TCP, PublicPort: port}.WithDefaults()
		if level, _ := RequiredLevel(PutService{Spec: spec}); level != want || spec.Validate() != nil {
			t.Errorf("public_port %d: level %d and error %v, want level %d", port, level, spec.Validate(), want)
		}
	}
}

func TestRollbackTakesNoPort(t *testing.T) {
	s := mustApply(t, composeCluster(t), putWithPorts("blog", 3000, 3001, 3002))
	s = mustApply(t, s, putWithPorts("blog", 4000))
	s = mustApply(t, s, putWithPorts("shop", 3000, 3002))
	s = mustApply(t, s, RollBack{Service: "blog", Left: 2, To: 1})
	blog, _ := s.Service("blog")
	if want := putWithPorts("blog", 4000, 3001).Spec.Ports; !slices.Equal(blog.Spec.Ports, want) {
		t.Errorf("ports after the rollback = %v, want %v", blog.Spec.Ports, want)
	}
}

func TestRestoreTakesNoPort(t *testing.T) {
	s := mustApply(t, mustApply(t, composeCluster(t), putWithPorts("older")), putWithPorts("owner", 3000))
	restore := func(name string) PutService {
		c := putWithPorts(name, 3000)
		c.Shadowed = true
		return c
	}
	wantRefusalText(t, s, restore("older"), ErrRouteTaken, "port 3000 belongs to service owner")
	s = mustApply(t, s, restore("added"))
	added, _ := s.Service("added")
	if got := s.ShadowedPorts(); !slices.Equal(got, []ShadowedPort{{3000, "added", "owner"}}) || len(s.PublishedPorts(added)) > 0 {
		t.Errorf("shadowed ports = %v, and the restored service has %v; want the owner to keep its port", got, s.PublishedPorts(added))
	}
}

func TestRenewChangesThePort(t *testing.T) {
	s := mustApply(t, composeCluster(t), putWithPorts("web", 8000, 8005))
	row := func(number int) Container { c, _ := s.Container("acts", number); return c }
	wantRefusalText(t, s, Place{Service: "web", Number: 1, Node: "n1", Port: 8005}, ErrPortInUse, "published by service web")
	wantRefusalText(t, s, Renew{Row: row(1).Row(), Node: "n1", Build: 1, Port: 8001}, ErrPortInUse, "acts/2")
	s = mustApply(t, s, Renew{Row: row(1).Row(), Node: "n1", Build: 1, Port: 8002})
	wantRefusalText(t, s, Place{Service: "web", Number: 1, Node: "n1", Port: 8002}, ErrPortInUse, "reserved for acts/1")
	if row(1).Port != 8000 {
		t.Errorf("port while draining = %d, want 8000", row(1).Port)
	}
	s = mustApply(t, s, Observe{Node: "n1", Service: "acts", Number: 1, Generation: 1, Phase: Stopped})
	if got := row(1); got.Port != 8002 || got.NextPort != 0 || got.Generation != 2 {
		t.Errorf("row after the stop = %+v, want generation 2 on port 8002", got)
	}
}

// drawPortsAndAliases makes services compete for ports, with each other and with rows, and for names.
func drawPortsAndAliases(t *rapid.T, s *State, spec appspec.Spec) appspec.Spec {
	if s.AtLevel() >= appspec.ComposeLevel && drawUniform(t, 2) == 0 {
		spec.Ports = []appspec.PublishedPort{{Public: oneOf(t, 443, 5432, 8000, 8001), Container: 80}}
		spec.Aliases = oneOf(t, nil, []string{"db"}, []string{"db", "acts"})
	}
	return spec
}

// No command takes a port from a service that still declares it, or gives a published port to a row.
func TestPublishedPortsAreNeverTaken(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		log, states := drawLog(t)
		for i, after := range states[1:] {
			before := states[i]
			if before.AtLevel() < appspec.ComposeLevel {
				continue
			}
			for _, sv := range before.Services {
				now, exists := after.Service(sv.Name)
				for _, p := range before.PublishedPorts(sv) {
					if exists && !now.Removing && now.Spec.Publishes(p.Public) && after.PortOwner(p.Public) != sv.Name {
						t.Fatalf("%#v took port %d from %s", log[i].cmd, p.Public, sv.Name)
					}
				}
			}
			for _, row := range after.Containers {
				was, _ := before.Container(row.Service, row.Number)
				if row.Port != was.Port && row.Port != was.NextPort && before.PortOwner(row.Port) != "" {
					t.Fatalf("%#v gave the published port %d to a row", log[i].cmd, row.Port)
				}
			}
		}
	})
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
