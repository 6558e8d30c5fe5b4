package api

import (
	"fmt"
	"net/http"

	"orch/agent/api/scope"
)

// scopeRule says when a scoped user may call a route. The handler then runs on the server of scopedTo,
// which hides and protects the other projects.
type scopeRule int

const (
	noScopeRule      scopeRule = iota // for a route that users do not call; scoped users are denied
	denied                            // the route concerns the whole cluster
	filtered                          // the handler responds only with what the scoped server shows it
	checkedByHandler                  // the subject is in the body; see scope_checks.go
	serviceInPath
	serviceInQuery
	volumeInPath
	projectInPath
	parentInPath // the project whose previews the route concerns
	lockInPath
)

// check returns why a scoped user may not make a request, or nil.
func (rule scopeRule) check(a scope.Access, r *http.Request) error {
	switch rule {
	case filtered, checkedByHandler:
		return nil
	case serviceInPath:
		return a.CheckService(r.PathValue("name"))
	case serviceInQuery:
		return a.CheckService(r.URL.Query().Get("service"))
	case volumeInPath:
		return a.CheckVolume(r.PathValue("key"))
	case projectInPath:
		return a.CheckProject(r.PathValue("name"))
	case parentInPath:
		return a.CheckPreviewsOf(r.PathValue("name"))
	case lockInPath:
		return a.CheckLock(r.PathValue("name"))
	}
	return ErrForbidden
}

// serveScoped serves a route to a scoped user whose role allows it.
func (s *Server) serveScoped(w http.ResponseWriter, r *http.Request, route route, caller Identity) {
	scoped := s.scopedTo(caller)
	err := scoped.checkScope(r.Context(), func(a scope.Access) error { return route.scope.check(a, r) })
	if err != nil {
		writeError(w, err)
		return
	}
	scoped.serveGuarded(w, r, route)
}

func scopeDenial(caller Identity) error {
	return fmt.Errorf("%w: %s is scoped to %s, and this concerns the whole cluster: ask an unscoped user", ErrForbidden, caller.Name, caller.Projects)
}
