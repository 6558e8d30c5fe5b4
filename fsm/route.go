package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"orch/fsm/appspec"
)

// ErrRouteTaken means that a route belongs to another service.
var ErrRouteTaken = errors.New("route conflict")

// RouteOwners maps each normalized route to the service that owns it. If several declare it,
// services that are not being deleted win, and then the oldest.
func (s *State) RouteOwners() map[appspec.Route]string {
	owners := map[appspec.Route]string{}
	for _, sv := range s.pointersByAge() {
		for _, r := range sv.Spec.NormalRoutes() {
			if _, taken := owners[r]; !taken {
				owners[r] = sv.Name
			}
		}
	}
	return owners
}

// ByAge returns the services oldest first, with those that are being deleted at the end.
func (s *State) ByAge() []Service {
	services := make([]Service, len(s.Services))
	for i, sv := range s.pointersByAge() {
		services[i] = *sv
	}
	return services
}

// pointersByAge is ByAge without the copies, because a service is too large to be sorted quickly.
func (s *State) pointersByAge() []*Service {
	services := make([]*Service, len(s.Services))
	for i := range s.Services {
		services[i] = &s.Services[i]
	}

	slices.SortStableFunc(services, func(a, b *Service) int {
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

// Shadow is a route that one service declares but another owns.
type Shadow struct {
	Route          appspec.Route
	Service, Owner string
}

// Shadowed lists the shadowed routes. They exist only in states written by an earlier release, or
// restored from one.
func (s *State) Shadowed() (out []Shadow) {
	owners := s.RouteOwners()
	for _, sv := range s.Services {
		for _, r := range sv.Spec.NormalRoutes() {
			if owners[r] != sv.Name && !sv.Removing {
				out = append(out, Shadow{r, sv.Name, owners[r]})
			}
		}
	}
	return out
}

// createdAt returns the time (ms) at which a service was created, as far as it is known.
func (sv *Service) createdAt() int64 {
	if sv.Added == 0 && len(sv.Revisions) > 0 {
		return sv.Revisions[0].At
	}
	return sv.Added
}

// CheckRoutes returns an error if spec claims a route, a public port or an alias that is taken. A
// service may keep the routes it already has, because an earlier release allowed duplicates.
func (s *State) CheckRoutes(spec appspec.Spec) error {
	if err := cmp.Or(s.checkPublishedPorts(spec), s.checkAliasClashes(spec), s.checkReplicaNames(spec)); err != nil {
		return err
	}

	taken := s.routeConflicts(spec.Name)
	for _, r := range spec.NormalRoutes() {
		owner, conflict := taken(r)
		if !conflict {
			continue
		}

		hint := s.RouteConflictHint(spec.Name)
		if len(spec.Ports) > 0 {
			hint += ", or set 'routes: []' to serve it only on its published ports"
		}

		sv, _ := s.Service(owner)
		if len(sv.Spec.Hosts) == 0 {
			hint += fmt.Sprintf("; to free the route, apply %s with 'routes: []', which keeps its published ports", owner)
		} else if len(sv.Spec.Ports) > 0 {
			hint += fmt.Sprintf("; to free the route, apply %s with 'routes: []' and no 'hosts', which keeps its published ports", owner)
		}
		if spec.Project != "" || sv.Spec.Project != "" {
			hint += composeKeyHint
		}
		hint += s.copyHint(spec, owner, "x-orch: {hosts: [\"${HOST}\"]}", "HOST")
		return fmt.Errorf("%w: route %s belongs to %s; %s", ErrRouteTaken, r, s.describeService(owner), hint)
	}

	return nil
}

// composeKeyHint follows advice that names keys of a spec.
const composeKeyHint = " (in a Compose file, under x-orch)"

// copyHint shows how two projects of one Compose file get different values of a setting.
func (s *State) copyHint(spec appspec.Spec, owner, setting, variable string) string {
	if sv, _ := s.Service(owner); !spec.Source.Compose || sv.Spec.Project == "" || sv.Spec.Project == spec.Project {
		return ""
	}
	return fmt.Sprintf("\nIf project %s is a copy of that one, write %s, set %s in a file for each, and apply with '--env-file %[1]s.env'",
		spec.Project, setting, variable)
}

// describeService names a service and its project in an error.
func (s *State) describeService(name string) string {
	if sv, _ := s.Service(name); sv.Spec.Project != "" {
		return fmt.Sprintf("service %s of %s", name, s.describeOwner(sv.Spec.Project))
	}
	return "service " + name
}

// routeConflicts returns a function that reports whether a route is unavailable to service, and who
// owns it.
func (s *State) routeConflicts(service string) func(appspec.Route) (owner string, taken bool) {
	if s.AtLevel() < 2 {
		return func(appspec.Route) (string, bool) { return "", false }
	}
	var had map[appspec.Route]bool
	if old, ok := s.Service(service); ok && !old.Removing {
		had = setOf(old.Spec.NormalRoutes())
	}
	owners := sync.OnceValue(s.RouteOwners) // most specs claim no new route
	return func(r appspec.Route) (string, bool) {
		if had[r] {
			return "", false
		}
		name, taken := owners()[r]
		owner, _ := s.Service(name)
		return name, taken && name != service && !owner.Removing
	}
}

// RouteConflictHint explains how to give a service routes that do not conflict.
func (s *State) RouteConflictHint(service string) string {
	what := "routes"
	if s.AtLevel() >= 6 {
		what = "routes or hosts"
	}
	return fmt.Sprintf("give %s its own %s in its file, for example 'routes: [/%s]'", service, what, service)
}

// withoutTakenRoutes returns the spec of a rollback without the hosts, routes, ports or aliases that
// other services have taken since. If no route would be left, the service keeps its current ones.
func (s *State) withoutTakenRoutes(sv Service, target appspec.Spec) appspec.Spec {
	taken := s.routeConflicts(target.Name)
	target = s.withoutTakenAliases(s.withoutTakenPorts(sv.Spec, target))

	anyTaken := func(hosts, routes []string) bool {
		return slices.ContainsFunc(appspec.Spec{Hosts: hosts, Routes: routes}.NormalRoutes(), func(r appspec.Route) bool { _, conflict := taken(r); return conflict })
	}

	hosts := slices.DeleteFunc(slices.Clone(target.Hosts), func(h string) bool { return anyTaken([]string{h}, target.Routes) })
	if len(hosts) > 0 {
		target.Hosts = hosts
		return target
	}

	routes := slices.DeleteFunc(slices.Clone(target.Routes), func(r string) bool { return anyTaken(target.Hosts, []string{r}) })
	switch {
	case len(routes) == len(target.Routes):
	case len(routes) == 0:
		target.Hosts = sv.Spec.Hosts
		target.Routes = sv.Spec.Routes
		target.Private = !sv.Spec.Public()
	default:
		target.Routes = routes
	}

	return target
}

// CheckRedirects returns a SpecError for the redirects of spec that no request can reach, or nil.
// It is not part of Validate because earlier releases accepted them: one that was already
// unreachable in the stored spec must not block other changes to the service.
func (s *State) CheckRedirects(spec appspec.Spec) error {
	stored, _ := s.Service(spec.Name)
	var faults appspec.SpecError
	for _, from := range sortedKeys(spec.Redirect) {
		if _, had := stored.Spec.Redirect[from]; had && stored.Spec.UnreachableRedirect(from) != "" {
			continue
		}
		if want := spec.UnreachableRedirect(from); want != "" {
			fault := appspec.Fault{Key: "redirect." + from, Want: "no request reaches this redirect: " + want}
			faults = append(faults, fault)
		}
	}
	if len(faults) == 0 {
		return nil
	}
	return faults
}

// hostChangeSuffix returns the suffix of an event that lists a service's new hosts, or "" if they
// are unchanged. The text is part of the replicated state.
func hostChangeSuffix(before, after appspec.Spec) string {
	switch {
	case slices.Equal(before.Hosts, after.Hosts):
		return ""
	case len(after.Hosts) == 0:
		return "; answers to every name"
	}
	return "; answers to " + strings.Join(after.Hosts, ", ")
}
