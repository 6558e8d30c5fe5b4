package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Labels lists the labels to set on a node and to remove from it.
type Labels struct {
	Set  map[string]string `json:"set,omitempty"`
	Drop []string          `json:"drop,omitempty"`
}

var labelRoutes = []route{
	{"POST /v1/nodes/{id}/labels", withBody((*Server).labelNode), admin, denied, action("label")},
}

func (s *Server) labelNode(w http.ResponseWriter, r *http.Request, l Labels) {
	for k, v := range l.Set {
		if !appspec.ValidLabel(k, v) {
			writeError(w, fmt.Errorf("%w: invalid label %s=%s: key and value must be at most 63 letters and digits, with . _ / - allowed in between, for example disk=ssd",
				ErrBadRequest, k, v))
			return
		}
	}
	s.proposeAndReply(w, r, fsm.LabelNode{ID: r.PathValue("id"), Set: l.Set, Drop: l.Drop, By: s.callerName(r)})
}

// LabelNode changes the labels of a node.
func (c *Client) LabelNode(ctx context.Context, id string, l Labels) error {
	return c.call(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(id)+"/labels", l, nil)
}
