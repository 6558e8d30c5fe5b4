package api

import (
	"context"
	"fmt"
	"net"
	"net/http"

	"orch/fsm"
)

// PublicProtocol is the ALPN protocol with which a client asks for the API on the HTTPS port.
const PublicProtocol = "orch-api/1"

// PublicListener marks the listener of the HTTPS port for Server.Run.
type PublicListener struct{ net.Listener }

// PublicAPIStatus reports whether and where the nodes serve the API on their HTTPS port.
type PublicAPIStatus struct {
	fsm.PublicAPI
	// Addrs are the HOST:PORT addresses that new bundles get.
	Addrs []string `json:"addrs,omitempty"`
	// Private is set if no node knows a public address, so that Addrs has private ones.
	Private bool `json:"private,omitempty"`
	// Waiting lists the live nodes that do not serve it, and Down the others, which are not in Addrs.
	Waiting []string `json:"waiting,omitempty"`
	Down    []string `json:"down,omitempty"`
}

// PublicAPIReporter asks the nodes where they serve the API.
type PublicAPIReporter interface {
	PublicAPI(ctx context.Context) PublicAPIStatus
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
		return fmt.Errorf("%w: nodes cannot join through the HTTPS port: use the API port, which is 7480 by default", ErrForbidden)
	case !s.view().PublicAPI.Enabled:
		return fmt.Errorf("%w: the API on the HTTPS port is off: ask an admin to run 'orchctl api public on'", ErrForbidden)
	}
	return nil
}

func (s *Server) publicAPIStatus(ctx context.Context) PublicAPIStatus {
	if settings := s.view().PublicAPI; !settings.Enabled || s.backend.PublicAPI == nil {
		return PublicAPIStatus{PublicAPI: settings}
	}
	return s.backend.PublicAPI.PublicAPI(ctx)
}

var publicAPIRoutes = []route{
	{"GET /v1/public-api", (*Server).getPublicAPI, anyRole, denied, read("api public")},
	{"POST /v1/public-api", withBody((*Server).setPublicAPI), admin, denied, action("api public", "enabled", "hosts")},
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

// PublicAPI returns whether and where the nodes serve the API on their HTTPS port.
func (c *Client) PublicAPI(ctx context.Context) (s PublicAPIStatus, err error) {
	return s, c.call(ctx, http.MethodGet, "/v1/public-api", nil, &s)
}

// SetPublicAPI turns the API on the HTTPS port on or off.
func (c *Client) SetPublicAPI(ctx context.Context, settings fsm.PublicAPI) error {
	return c.call(ctx, http.MethodPost, "/v1/public-api", settings, nil)
}
