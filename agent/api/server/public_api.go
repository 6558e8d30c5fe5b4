package server

import (
	"context"
	"fmt"
	"net/http"

	"orch/agent/api"
	"orch/fsm"
)

var publicAPIRoutes = []route{
	{"GET /v1/public-api", (*Server).getPublicAPI, anyRole, denied, read("api public")},
	{"POST /v1/public-api", withBody((*Server).setPublicAPI), admin, denied, action("api public", "enabled", "hosts")},
}

// PublicAPIReporter asks the nodes where they serve the API.
type PublicAPIReporter interface {
	PublicAPI(ctx context.Context) api.PublicAPIStatus
}

type publicKey struct{}

func isPublic(r *http.Request) bool { return r.Context().Value(publicKey{}) != nil }

// checkPublic refuses on the HTTPS port what its handshake cannot: a user who calls a route that needs
// no authentication, and requests on a connection that is about to be closed.
func (s *Server) checkPublic(r *http.Request, route route) error {
	switch {
	case !isPublic(r):
		return nil
	case route.access.anonymous:
		return fmt.Errorf("%w: nodes cannot join through the HTTPS port: use the API port, which is 7480 by default", api.ErrForbidden)
	case !s.view().PublicAPI.Enabled:
		return fmt.Errorf("%w: the API on the HTTPS port is off: ask an admin to run 'orchctl api public on'", api.ErrForbidden)
	}
	return nil
}

func (s *Server) publicAPIStatus(ctx context.Context) api.PublicAPIStatus {
	if settings := s.view().PublicAPI; !settings.Enabled || s.backend.PublicAPI == nil {
		return api.PublicAPIStatus{PublicAPI: settings}
	}
	return s.backend.PublicAPI.PublicAPI(ctx)
}

func (s *Server) getPublicAPI(w http.ResponseWriter, r *http.Request) {
	if err := s.catchUp(r.Context()); err != nil {
		writeError(w, err)
		return
	}

	writeJSON(w, http.StatusOK, s.publicAPIStatus(r.Context()))
}

func (s *Server) setPublicAPI(w http.ResponseWriter, r *http.Request, body fsm.PublicAPI) {
	s.proposeAndReply(w, r, fsm.SetPublicAPI{Enabled: body.Enabled, Hosts: body.Hosts, By: s.callerName(r)})
}
