package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"orch/fsm"
)

// forceRemoveTimeout limits a forced removal, which may have to check the quorum (1 s, twice),
// transfer leadership (3 s), remove a voter, commit, and wait for confirmation (1 s). If it is
// interrupted after removing the voter, either the leader's node reconciler adds the voter back or
// a repeated command completes the removal.
const forceRemoveTimeout = 12 * time.Second

func (s *Server) removeNode(w http.ResponseWriter, r *http.Request) {
	force, limit := r.URL.Query().Get("force") == "1", writeTimeout
	if force {
		limit = forceRemoveTimeout
	}
	s.replyRevocation(w, r, retryFor(r.Context(), limit, idempotent, func(ctx context.Context, maybeApplied bool) error {
		err := s.retryIfStale(ctx, func() error { return s.backend.Nodes.RemoveNode(ctx, r.PathValue("id"), force, s.callerName(r)) })
		switch {
		case maybeApplied && errors.Is(err, fsm.ErrNoSuchNode):
			return nil // the previous attempt succeeded
		case maybeApplied && errors.Is(err, fsm.ErrStale):
			return fmt.Errorf("%w: %w", ErrUnknown, err) // the previous attempt may have succeeded without being visible here yet
		}
		return err
	}))
}

// RemoveNode removes a permanently lost node from the cluster. With force it also removes a live
// one.
func (c *Client) RemoveNode(ctx context.Context, id string, force bool) (o RevocationResult, err error) {
	path := "/v1/nodes/" + url.PathEscape(id)
	if force {
		path += "?force=1"
	}
	return o, c.call(ctx, http.MethodDelete, path, nil, &o)
}
