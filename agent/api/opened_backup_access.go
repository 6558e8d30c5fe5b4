package api

import (
	"fmt"
	"net/http"
	"strings"

	"orch/fsm"
)

// An opened backup has data that were deleted. So reading its data or logs, and changing what it runs, need the
// role that opening it does. Other users of the project see that it exists, and those who may deploy can remove it.

// projectLookup returns the project of a request's subject, and whether the state has that subject.
type projectLookup func(*fsm.State) (project string, found bool)

func byProject(name string) projectLookup {
	return func(v *fsm.State) (string, bool) {
		_, found := v.Project(name)
		return name, found || name == ""
	}
}

// byService also takes SERVICE/NUMBER.
func byService(source string) projectLookup {
	name, _, _ := strings.Cut(source, "/")
	return func(v *fsm.State) (string, bool) {
		sv, found := v.Service(name)
		return sv.Spec.Project, found || name == ""
	}
}

func byServices(sources []string) (lookups []projectLookup) {
	for _, source := range sources {
		lookups = append(lookups, byService(source))
	}
	return lookups
}

func byVolume(key string) projectLookup {
	return func(v *fsm.State) (string, bool) { return v.VolumeOwner(fsm.VolumeRecord{Key: key}.Name()) }
}

// checkOpenedBackups refuses a user who is no admin if a subject is part of an opened backup. A node has checked the
// user whose request it forwards.
func (s *Server) checkOpenedBackups(r *http.Request, subjects ...projectLookup) error {
	caller := s.identify(r)
	if caller.Role == "" || caller.Role.Includes(fsm.RoleAdmin) {
		return nil
	}
	caughtUp := false
	for _, lookUp := range subjects {
		if _, found := lookUp(s.view()); !found && !caughtUp { // the handler may get a newer state
			if err := s.catchUp(r.Context()); err != nil {
				return err
			}
			caughtUp = true
		}
		v := s.view()
		if project, _ := lookUp(v); v.IsOpenedBackup(project) {
			return fmt.Errorf("%w: project %s is an opened backup: %s", ErrForbidden, project,
				denialMessage(caller, admin, r))
		}
	}
	return nil
}

// guardedSubjects returns what an action names in its path. A handler checks the subjects in a body itself.
func (rt route) guardedSubjects(r *http.Request) []projectLookup {
	if rt.audit.isRead {
		return nil
	}
	switch rt.scope {
	case serviceInPath:
		return []projectLookup{byService(r.PathValue("name"))}
	case volumeInPath:
		return []projectLookup{byVolume(r.PathValue("key"))}
	case projectInPath:
		return []projectLookup{byProject(r.PathValue("name"))}
	}
	return nil
}

// serveGuarded serves a route that the caller's role and scope allow.
func (s *Server) serveGuarded(w http.ResponseWriter, r *http.Request, route route) {
	if err := s.checkOpenedBackups(r, route.guardedSubjects(r)...); err != nil {
		writeError(w, err)
		return
	}
	route.handler(s, w, r)
}

// guardingLogs protects the output of an opened backup, which may quote its data.
func guardingLogs(next routeHandler) routeHandler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		subjects := append(byServices(query["source"]), byService(query.Get("service")), byProject(query.Get("project")))
		if err := s.checkOpenedBackups(r, subjects...); err != nil {
			writeError(w, err)
			return
		}
		next(s, w, r)
	}
}
