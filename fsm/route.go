package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
)

// ErrRouteTaken means that a route belongs to another service.
var ErrRouteTaken = errors.New("the route belongs to another service")

// Route is where requests come from: a host and a path prefix.
type Route struct {
	Host string // empty is every name that no other route has
	Path string
}

func (r Route) String() string { return r.Host + r.Path }

// NormalRoute is a route as two of them are compared: the host as NormalHost has it, the path
// prefix decoded, without empty and dot segments and without a slash at its end. /shop, /shop/,
// //shop and /%73hop are one.
func NormalRoute(host, prefix string) Route {
	return Route{NormalHost(host), path.Clean("/" + unescapePath(prefix))}
}

// unescapePath decodes %XX; what has any other % stays as it is.
func unescapePath(s string) string {
	out := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		if s[i] != '%' {
			out = append(out, s[i])
			continue
		}
		if i+2 >= len(s) {
			return s
		}
		b, err := strconv.ParseUint(s[i+1:i+3], 16, 8)
		if err != nil {
			return s
		}
		out = append(out, byte(b))
		i += 2
	}
	return string(out)
}

// RouteOwners gives each route, normalised, the one service that it belongs to: of those
// that name it one that is to stay before one that goes, then the one that has been there
// the longest.
func (s *State) RouteOwners() map[Route]string {
	owners := map[Route]string{}
	for _, sv := range s.ByAge() {
		for _, r := range sv.Spec.routes() {
			if _, taken := owners[r]; !taken {
				owners[r] = sv.Name
			}
		}
	}
	return owners
}

// ByAge are the services that are to stay, the oldest first, then those that go.
func (s *State) ByAge() []Service {
	services := slices.Clone(s.Services)
	slices.SortStableFunc(services, func(a, b Service) int {
		if a.Removing != b.Removing {
			if a.Removing {
				return 1
			}
			return -1
		}
		return cmp.Compare(a.createdAt(), b.createdAt())
	})
	return services
}

// Shadow is a route that a service names and another one has.
type Shadow struct {
	Route          Route
	Service, Owner string
}

// Shadowed lists them. Only a state that an earlier release has written can have some, or one
// that was restored from such.
func (s *State) Shadowed() (out []Shadow) {
	owners := s.RouteOwners()
	for _, sv := range s.Services {
		for _, r := range sv.Spec.routes() {
			if owners[r] != sv.Name && !sv.Removing {
				out = append(out, Shadow{r, sv.Name, owners[r]})
			}
		}
	}
	return out
}

// createdAt is the stamp (ms) at which a service came, as far as that is known.
func (sv Service) createdAt() int64 {
	if sv.Added == 0 && len(sv.Revisions) > 0 {
		return sv.Revisions[0].At
	}
	return sv.Added
}

// Names are the hosts of a spec; one that has none answers to every name, which is "".
func (s Spec) Names() []string {
	if len(s.Hosts) == 0 {
		return []string{""}
	}
	return s.Hosts
}

// routes are those of a spec, normalised: each path prefix under each of its names; no prefix
// written means all.
func (s Spec) routes() []Route {
	prefixes := s.Routes
	if len(prefixes) == 0 && s.Public() {
		prefixes = []string{"/"}
	}
	out := make([]Route, 0, len(prefixes))
	for _, host := range s.Names() {
		for _, p := range prefixes {
			out = append(out, NormalRoute(host, p))
		}
	}
	return out
}

// RoutesFree says why a service may not have the routes of spec, or nil. What it has had
// so far it may keep: a state of an earlier release may hold a route twice.
func (s *State) RoutesFree(spec Spec) error {
	taken := s.routeConflicts(spec.Name)
	for _, r := range spec.routes() {
		if owner, conflict := taken(r); conflict {
			return fmt.Errorf("%w: %s is %s's; %s", ErrRouteTaken, r, owner, s.OwnRoutes(spec.Name))
		}
	}
	if owner := s.PortOwner(spec.PublicPort); owner != "" && owner != spec.Name {
		return fmt.Errorf("%w: public_port %d is %s's; choose another", ErrRouteTaken, spec.PublicPort, owner)
	}
	return nil
}

// routeConflicts says of each route who has it, where a service may not.
func (s *State) routeConflicts(service string) func(Route) (owner string, taken bool) {
	if s.AtLevel() < 2 {
		return func(Route) (string, bool) { return "", false }
	}
	var had []Route
	if old, ok := s.Service(service); ok && !old.Removing {
		had = old.Spec.routes()
	}
	owners := s.RouteOwners()
	return func(r Route) (string, bool) {
		name, taken := owners[r]
		owner, _ := s.Service(name)
		return name, taken && name != service && !owner.Removing && !slices.Contains(had, r)
	}
}

// OwnRoutes says how a service gets routes that no other one has.
func (s *State) OwnRoutes(service string) string {
	what := "routes"
	if s.AtLevel() >= 6 {
		what = "routes or hosts"
	}
	return fmt.Sprintf("give %s %s of its own in its file, for example 'routes: [/%s]'", service, what, service)
}

// withoutTakenRoutes is a spec that a service goes back to, without the hosts or routes that others
// have got since; where none is left it keeps those that it has.
func (s *State) withoutTakenRoutes(sv Service, back Spec) Spec {
	taken := s.routeConflicts(back.Name)
	if owner := s.PortOwner(back.PublicPort); owner != "" && owner != back.Name {
		back.PublicPort = sv.Spec.PublicPort
	}
	lost := func(hosts, routes []string) bool {
		return slices.ContainsFunc(Spec{Hosts: hosts, Routes: routes}.routes(), func(r Route) bool { _, conflict := taken(r); return conflict })
	}
	hosts := slices.DeleteFunc(slices.Clone(back.Hosts), func(h string) bool { return lost([]string{h}, back.Routes) })
	if len(hosts) > 0 {
		back.Hosts = hosts
		return back
	}
	routes := slices.DeleteFunc(slices.Clone(back.Routes), func(r string) bool { return lost(back.Hosts, []string{r}) })
	switch {
	case len(routes) == len(back.Routes):
	case len(routes) == 0:
		back.Hosts, back.Routes, back.Private = sv.Spec.Hosts, sv.Spec.Routes, !sv.Spec.Public()
	default:
		back.Routes = routes
	}
	return back
}
