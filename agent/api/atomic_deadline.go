package api

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// DeadlineRequest renews or clears the deadline of an 'apply --atomic'. fsm.SetAtomicDeadline explains its fields.
type DeadlineRequest struct {
	Base  uint64           `json:"base"`
	Wait  appspec.Duration `json:"wait,omitempty"`
	Clear bool             `json:"clear,omitempty"`
}

func (s *Server) setDeadline(w http.ResponseWriter, r *http.Request, req DeadlineRequest) {
	switch v := s.view(); {
	case v.AtLevel() < fsm.IntegrityLevel:
		writeError(w, levelError(v, "the deadlines of deployments", fsm.IntegrityLevel))
	case req.Wait < 0:
		writeError(w, fmt.Errorf("%w: wait: expected a duration such as 10m, got %s",
			ErrBadRequest, time.Duration(req.Wait)))
	default:
		s.proposeAndReply(w, r, fsm.SetAtomicDeadline{Project: r.PathValue("name"), Base: req.Base, Wait: req.Wait,
			Clear: req.Clear, By: s.callerName(r)})
	}
}

// SetDeadline changes when the leader rolls back a project's latest deployment, if that is an unfinished atomic one.
func (c *Client) SetDeadline(ctx context.Context, project string, req DeadlineRequest) error {
	return c.call(ctx, http.MethodPost, projectPath(project)+"/deadline", req, nil)
}
