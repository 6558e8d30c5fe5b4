package api

import (
	"fmt"
	"net/http"

	"orch/fsm"
)

// Identity describes the caller of a request. The zero Identity is anonymous.
type Identity struct {
	Name string   // for the history and error messages
	Role fsm.Role // the user's role; empty if the caller is not a user
	Node string   // the node ID, if the caller is authenticated as a cluster member
	// Key is the digest of the public key that the caller presented, even an anonymous one. It is
	// empty on the Unix socket.
	Key string
	// Refused is set if the caller's certificate is no longer accepted. It wraps ErrRemoved or
	// ErrLeft and says what to do.
	Refused error
	// Projects, if set, limits Role to these projects; see scopeRule.
	Projects fsm.UserScope
}

// Identify authenticates a request. r.TLS has the caller's certificates, and
// http.LocalAddrContextKey in r's context has the listener's address, whose network is "unix" on
// the operator's socket.
type Identify func(r *http.Request) Identity

// WithIdentify sets the function that authenticates every request except /-/healthy and /-/ready.
func WithIdentify(f Identify) Option { return func(s *Server) { s.identify = f } }

// identifyAnonymous is the default Identify function. It treats every caller as anonymous.
func identifyAnonymous(*http.Request) Identity { return Identity{} }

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

func (a accessRule) allows(caller Identity) bool {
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
			writeError(w, fmt.Errorf("%w: %s", ErrForbidden, denialMessage(caller, a, r)))
		case caller.Projects != "":
			s.serveScoped(w, r, route, caller)
		default:
			s.serveGuarded(w, r, route)
		}
	})
}

// denialMessage explains which permission is missing and how to get it. Users do not know the
// routes that orchctl calls, so only the messages for other callers name them.
func denialMessage(caller Identity, a accessRule, r *http.Request) string {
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
