package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// maxDrainDeadline is the longest that a drain may take: a day of maintenance.
const maxDrainDeadline = 24 * time.Hour

// DrainRequest is the body of a drain.
type DrainRequest struct {
	DeadlineMS  int64 `json:"deadline_ms"`
	AbandonData bool  `json:"abandon_data,omitempty"`
}

var drainRoutes = []route{
	{"POST /v1/nodes/{id}/drain", (*Server).drainNode, admin, denied, action("node drain")},
	{"POST /v1/nodes/{id}/undrain", (*Server).undrainNode, admin, denied, action("node undrain")},
	{"DELETE /v1/nodes/{id}", (*Server).removeNode, admin, denied, action("node rm")},
}

func (s *Server) drainNode(w http.ResponseWriter, r *http.Request) {
	var body DrainRequest
	err := readJSON(w, r, &body)
	within := time.Duration(body.DeadlineMS) * time.Millisecond
	if err == nil && (body.DeadlineMS < 1 || within > maxDrainDeadline) {
		err = fmt.Errorf("%w: invalid deadline %s: expected 1ms to %s, for example 10m", ErrBadRequest, appspec.FormatDuration(within), appspec.FormatDuration(maxDrainDeadline))
	}

	id := r.PathValue("id")
	abandon := fsm.DrainNode{ID: id, AbandonData: true, By: s.callerName(r)}
	if err == nil && body.AbandonData {
		err = s.backend.Upgrader.CheckSupported(r.Context(), abandon)
	}

	// A leaving node is already being drained; it only needs permission to abandon data.
	if n, _ := s.view().Node(id); err == nil && !(body.AbandonData && n.LeaveRequested()) {
		s.refreshAllImages(r.Context())
		err = s.commit(r.Context(), idempotent, func(ctx context.Context, _ bool) error {
			return s.backend.Nodes.DrainNode(ctx, id, within, s.callerName(r))
		})
	}
	if err != nil || !body.AbandonData {
		reply(w, struct{}{}, err)
		return
	}

	v := s.view()
	n, _ := v.Node(id)
	abandon.Deadline = max(n.DrainDeadline, v.Stamp+body.DeadlineMS)
	s.proposeAndReply(w, r, abandon)
}

func (s *Server) undrainNode(w http.ResponseWriter, r *http.Request) {
	id := r.PathValue("id")
	if n, _ := s.view().Node(id); n.LeaveRequested() {
		reply(w, struct{}{}, fmt.Errorf("%w: cannot undrain node %s because it is leaving the cluster: join it again after it has left",
			ErrBadRequest, id))
		return
	}
	s.proposeAndReply(w, r, fsm.DrainNode{ID: id, By: s.callerName(r)})
}

// DrainNodeAbandoningData is DrainNode that also moves the containers whose volumes have no scope,
// without their data.
func (c *Client) DrainNodeAbandoningData(ctx context.Context, id string, within time.Duration) error {
	return c.call(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(id)+"/drain", DrainRequest{within.Milliseconds(), true}, nil)
}
