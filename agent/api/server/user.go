package server

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

var userRoutes = []route{
	{"POST /v1/people", (*Server).grant, admin, denied, action("grant", "name", "role", "projects")},
	{"DELETE /v1/people/{name}", (*Server).revoke, admin, denied, action("revoke")},
}

// UserManager lists, grants and revokes access to the API.
type UserManager interface {
	// Trust describes the cluster's CAs, keys and users.
	Trust(ctx context.Context) (api.Trust, error)
	Grant(ctx context.Context, g api.GrantRequest, by string) (api.Granted, error)
	Revoke(ctx context.Context, name, by string) error
}

// replyRevocation responds once all reachable nodes have applied a revocation, and lists the
// others.
func (s *Server) replyRevocation(w http.ResponseWriter, r *http.Request, err error) {
	o := api.RevocationResult{Unconfirmed: []string{}}
	if err == nil {
		o.Unconfirmed = append(o.Unconfirmed, s.backend.Proposer.Unconfirmed(r.Context())...)
	}
	reply(w, o, err)
}

func (s *Server) revoke(w http.ResponseWriter, r *http.Request) {
	name, v := r.PathValue("name"), s.view()
	user, _ := v.Trust.User(name)
	err := retry(r.Context(), notIdempotent, func(ctx context.Context, _ bool) error {
		return s.backend.Users.Revoke(ctx, name, s.callerName(r))
	})
	if err != nil {
		writeError(w, err)
		return
	}

	writeJSON(w, http.StatusOK, api.RevocationResult{
		Unconfirmed:   append([]string{}, s.backend.Proposer.Unconfirmed(r.Context())...),
		TokenReplaced: user.IsUnscopedAdmin() && s.view().Trust.Token.Digest != v.Trust.Token.Digest,
	})
}

// maxGrantTTL limits the lifetime of a user's certificate.
const maxGrantTTL = 366 * 24 * time.Hour

func (s *Server) grant(w http.ResponseWriter, r *http.Request) {
	var o api.GrantRequest
	err := readJSON(w, r, &o)

	ttl := time.Duration(o.TTLMS) * time.Millisecond
	switch {
	case err != nil:
	case !o.Role.Valid():
		err = fmt.Errorf("%w: invalid role %q: expected read, deploy or admin", api.ErrBadRequest, o.Role)
	case ttl < time.Minute || ttl > maxGrantTTL:
		err = fmt.Errorf("%w: invalid ttl %s: expected 1m to %s, for example 30d", api.ErrBadRequest, appspec.FormatDuration(ttl), appspec.FormatDuration(maxGrantTTL))
	}
	if err != nil {
		writeError(w, err)
		return
	}

	var g api.Granted
	err = s.commit(r.Context(), idempotent, func(ctx context.Context, _ bool) (err error) {
		g, err = s.backend.Users.Grant(ctx, o, s.callerName(r))
		return err
	})
	if err == nil && s.view().PublicAPI.Enabled {
		g.Public = new(s.publicAPIStatus(r.Context()))
	}

	reply(w, g, err)
}

// bundleNotes reports every expiring or exposed bundle to an unscoped admin, and their own to other users.
func (s *Server) bundleNotes(r *http.Request) (notes []string) {
	state, caller := s.backend.State, s.identify(r)
	if s.scope != nil {
		state = s.scope.StateReader // the scoped view has no users
	}
	isUnscopedAdmin := caller.Role == fsm.RoleAdmin && caller.Projects == ""
	for _, b := range api.BundleProblems(state.View(), time.Now()) {
		if b.Subject == caller.Name || isUnscopedAdmin {
			notes = append(notes, b.Reason+": "+b.Meaning)
		}
	}
	return notes
}
