package fsm

import (
	"slices"
	"strings"
)

// CheckRedirects returns a SpecError for the redirects of spec that no request can reach, or nil.
// It is not part of Validate because earlier releases accepted them: one that was already
// unreachable in the stored spec must not block other changes to the service.
func (s *State) CheckRedirects(spec Spec) error {
	stored, _ := s.Service(spec.Name)
	var faults SpecError
	for _, from := range sortedKeys(spec.Redirect) {
		if _, had := stored.Spec.Redirect[from]; had && stored.Spec.unreachableRedirect(from) != "" {
			continue
		}
		if want := spec.unreachableRedirect(from); want != "" {
			faults = append(faults, Fault{"redirect." + from, "", "no request reaches this redirect: " + want})
		}
	}
	if len(faults) == 0 {
		return nil
	}
	return faults
}

// unreachableRedirect returns how to fix the redirect of from, or "" if requests can reach it.
func (s Spec) unreachableRedirect(from string) (want string) {
	isPath, source := strings.HasPrefix(from, "/"), redirectSource(from)
	switch {
	case !s.Public():
		return "only a public HTTP service redirects: remove it, or remove private or protocol: tcp"
	case strings.HasPrefix(from, "*"):
		return "use a host without *, listed in hosts"
	case strings.ContainsAny(from, "?#"):
		return "use a path without ? or #"
	case isPath && !slices.ContainsFunc(s.NormalRoutes(), func(r Route) bool { return pathWithin(source, r.Path) || pathWithin(r.Path, source) }):
		return "use a path below one of the service's routes, or add " + source + " to routes"
	}

	for _, other := range sortedKeys(s.Redirect) {
		isDuplicate := other < from && redirectSource(other) == source
		hiddenByRoot := !isPath && redirectSource(other) == "/"
		if isDuplicate || hiddenByRoot {
			return "redirect." + other + " takes the same requests: remove one of them"
		}
	}

	return ""
}

// redirectSource returns the host or path of a redirect as the proxy compares it.
func redirectSource(from string) string {
	if strings.HasPrefix(from, "/") {
		return NormalRoute("", from).Path
	}
	return NormalHost(from)
}

// pathWithin reports whether a normalized path equals prefix or is below it.
func pathWithin(path, prefix string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(prefix, "/")+"/")
}
