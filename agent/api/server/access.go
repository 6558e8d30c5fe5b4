package server

import (
	"context"
	"fmt"
	"net/http"

	"orch/agent/api"
	"orch/fsm"
)

// Identify authenticates a request. r.TLS has the caller's certificates, and
// http.LocalAddrContextKey in r's context has the listener's address, whose network is "unix" on
// the operator's socket.
type Identify func(r *http.Request) api.Identity

// WithIdentify sets the function that authenticates every request except /-/healthy and /-/ready.
func WithIdentify(f Identify) Option { return func(s *Server) { s.identify = f } }

// identifyAnonymous is the default Identify function. It treats every caller as anonymous.
func identifyAnonymous(*http.Request) api.Identity { return api.Identity{} }

// accessRule says who may use a route: users with a minimum role, nodes, or both. The zero rule allows nobody.
type accessRule struct {
	minRole   fsm.Role // empty if no user may
	nodes     bool
	anonymous bool // the route needs no authentication
}

var (
	anyRole      = accessRule{minRole: fsm.RoleRead, nodes: true}
	deploy       = accessRule{minRole: fsm.RoleDeploy}
	admin        = accessRule{minRole: fsm.RoleAdmin}
	deployOrNode = accessRule{minRole: fsm.RoleDeploy, nodes: true} // called by a user, or forwarded by a node
	adminOrNode  = accessRule{minRole: fsm.RoleAdmin, nodes: true}
	anonymous    = accessRule{anonymous: true}
)

func (a accessRule) allows(caller api.Identity) bool {
	if a.nodes && caller.Node != "" {
		return true
	}
	return a.minRole != "" && caller.Role.Includes(a.minRole)
}

// authorize returns a handler that serves a route only to the callers that it allows.
func (s *Server) authorize(route route) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.checkPublic(r, route); err != nil {
			writeError(w, err)
			return
		}
		if route.access.anonymous {
			route.handler(s, w, r)
			return
		}

		a := route.access
		caller, err := s.identifyWhenCurrent(r, route)
		switch {
		case err != nil:
			writeError(w, err)
		case caller.Refused != nil:
			writeError(w, caller.Refused)
		case caller.Projects != "" && !route.allowsScopedUsers():
			writeError(w, scopeDenial(caller))
		case !a.allows(caller):
			writeError(w, fmt.Errorf("%w: %s", api.ErrForbidden, denialMessage(caller, a, r)))
		case caller.Projects != "":
			s.serveScoped(w, r, route, caller)
		default:
			s.serveGuarded(w, r, route)
		}
	})
}

// denialMessage explains which permission is missing and how to get it. Users do not know the
// routes that orchctl calls, so only the messages for other callers name them.
func denialMessage(caller api.Identity, a accessRule, r *http.Request) string {
	what := r.Method + " " + r.URL.Path
	switch {
	case caller.Name == "":
		return "this requires authentication: run orchctl on a cluster node to use its socket, or log in with a bundle from 'orchctl grant'"
	case a.minRole == "":
		return fmt.Sprintf("%s may not call %s: it is reserved for nodes", caller.Name, what)
	case caller.Role == "":
		return fmt.Sprintf("%s may not call %s: it requires a user with the role %s", caller.Name, what, a.minRole)
	}
	flags := string(a.minRole) + caller.Projects.GrantFlags()
	return fmt.Sprintf("%s has the role %s, but this requires %s: ask an admin to run 'orchctl grant %s --role %s'",
		caller.Name, caller.Role, a.minRole, caller.Name, flags)
}

// callerName returns the caller's name for the history.
func (s *Server) callerName(r *http.Request) string { return s.identify(r).Name }

// A node that was down or out of contact has an old state until the leader has sent it the rest. It would deny that
// a project exists, or leave it out of a list. So it responds to users with ErrNotReady while a leader is ahead of
// it. Without a leader it responds from the state that it has.

// LagWaiter knows whether this node may have missed changes.
type LagWaiter interface {
	// IsCurrent reports whether the node has caught up since it was last out of contact. It does not block.
	IsCurrent() bool
	// WaitCurrent waits briefly for that, and returns ErrNotReady if a leader is still ahead.
	WaitCurrent(ctx context.Context) error
}

// routesDuringLag are about the node itself, or decide on their own how new its state has to be.
var routesDuringLag = map[string]bool{
	"GET /v1/node/report": true,
	"GET /v1/snapshot":    true,
	"GET /v1/recover":     true,
	"POST /v1/recover":    true,
	"POST /v1/init":       true,
	"POST /v1/join":       true,
}

// identifyWhenCurrent identifies the caller. A user first waits until this node has the leader's state, in which
// the user may have other rights. Nodes never wait, because they need each other to catch up.
func (s *Server) identifyWhenCurrent(r *http.Request, route route) (api.Identity, error) {
	caller, lag := s.identify(r), s.backend.Lag
	mayBeUser := caller.Role != "" || (caller.Refused != nil && route.access.minRole != "")
	if !mayBeUser || lag == nil || routesDuringLag[route.pattern] || lag.IsCurrent() {
		return caller, nil
	}

	if err := lag.WaitCurrent(r.Context()); err != nil {
		return caller, err
	}
	return s.identify(r), nil
}

// catchUp precedes a decision that depends on changes of a moment ago. It fails only with ErrNotReady.
func (s *Server) catchUp(ctx context.Context) error {
	return api.IgnoreNoLeader(s.backend.Proposer.CatchUp(ctx))
}
