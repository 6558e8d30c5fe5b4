package api

import (
	"context"
	"errors"
	"net/http"

	"orch/fsm"
)

// LocateRequest asks which node runs at an address, and says where the caller is.
type LocateRequest struct {
	APIAddr string `json:"api_addr"` // of the caller
	// Confirmed is set while an admin's 'orchctl join' runs on the caller.
	Confirmed bool `json:"confirmed,omitempty"`
	// Clone is set if the caller stays out of the cluster, because it has met its original.
	Clone bool `json:"clone,omitempty"`
}

// Location describes the process that has responded to a LocateRequest.
type Location struct {
	Node      fsm.Node `json:"node"`            // with its present addresses, which the state may lack
	Epoch     uint64   `json:"epoch,omitempty"` // number of its latest recovery
	HasLeader bool     `json:"has_leader,omitempty"`
	Peers     []string `json:"peers,omitempty"` // API addresses at which it knows of nodes
}

// Locator lets nodes find each other after their addresses have changed.
type Locator interface {
	Locate(caller string, req LocateRequest) (Location, error)
}

var locateRoutes = []route{
	nodeRoute("POST /v1/node/locate", withBody((*Server).locateNode)),
}

func (s *Server) locateNode(w http.ResponseWriter, r *http.Request, req LocateRequest) {
	if s.backend.Locator == nil {
		writeError(w, errors.ErrUnsupported)
		return
	}
	location, err := s.backend.Locator.Locate(s.identify(r).Node, req)
	reply(w, location, err)
}

// Locate exchanges addresses with a node.
func (c *Client) Locate(ctx context.Context, req LocateRequest) (l Location, err error) {
	return l, c.call(ctx, http.MethodPost, "/v1/node/locate", req, &l)
}
