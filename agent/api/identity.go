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
}

// Identify authenticates a request. r.TLS has the caller's certificates, and
// http.LocalAddrContextKey in r's context has the listener's address, whose network is "unix" on
// the operator's socket.
type Identify func(r *http.Request) Identity

// WithIdentify sets the function that authenticates every request except /-/healthy and /-/ready.
func WithIdentify(f Identify) Option { return func(s *Server) { s.identify = f } }

// identifyAnonymous is the default Identify function. It treats every caller as anonymous.
func nobody(*http.Request) Identity { return Identity{} }

// accessRule says who may use a route: users with a minimum role, nodes, or both.
type access struct {
	least fsm.Role // empty if no user may
	nodes bool
}

func (a access) allows(who Identity) bool {
	return a.nodes && who.Node != "" || a.least != "" && who.Role.Includes(a.least)
}

// authorize wraps a handler so that it serves only the callers that the rule allows.
func (s *Server) only(a access, next http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		who := s.identify(r)
		switch {
		case who.Refused != nil:
			fail(w, who.Refused)
		case !a.allows(who):
			fail(w, fmt.Errorf("%w: %s", ErrForbidden, denied(who, a, r)))
		default:
			next(w, r)
		}
	})
}

// denialMessage explains which permission is missing and how to get it.
func denied(who Identity, a access, r *http.Request) string {
	what := r.Method + " " + r.URL.Path
	switch {
	case who.Name == "":
		return fmt.Sprintf("%s requires authentication: run orchctl on a cluster node to use its socket, or log in with a bundle from 'orchctl grant'", what)
	case a.least == "":
		return fmt.Sprintf("%s may not call %s: it is reserved for nodes", who.Name, what)
	case who.Role == "":
		return fmt.Sprintf("%s may not call %s: it requires a user with the role %s", who.Name, what, a.least)
	}
	return fmt.Sprintf("%s has the role %s, but %s requires %s: ask an admin to run 'orchctl grant %s --role %s'", who.Name, who.Role, what, a.least, who.Name, a.least)
}

// callerName returns the caller's name for the history.
func (s *Server) by(r *http.Request) string { return s.identify(r).Name }
