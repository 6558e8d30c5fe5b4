package api

import (
	"context"
	"fmt"
	"net/http"

	"orch/fsm"
)

// WireGuardImpairment is Impairment.What for problems with the tunnel between nodes.
const WireGuardImpairment = "wireguard"

// WireGuardRequest turns the tunnel between nodes on or off.
type WireGuardRequest struct {
	Mode fsm.WireGuardMode `json:"mode"`
}

var wireGuardRoutes = []route{
	{"POST /v1/wireguard", withBody((*Server).setWireGuard), admin, denied, action("wireguard", "mode")},
}

func (s *Server) setWireGuard(w http.ResponseWriter, r *http.Request, request WireGuardRequest) {
	if request.Mode == "" { // without a mode the command would pass the level check
		writeError(w, fmt.Errorf(`%w: mode is missing, expected "on" or "off"`, ErrBadRequest))
		return
	}
	s.proposeAndReply(w, r, fsm.SetWireGuard{Mode: request.Mode, By: s.callerName(r)})
}

// SetWireGuard turns the tunnel on or off. Status.WireGuard shows when it is in use.
func (c *Client) SetWireGuard(ctx context.Context, mode fsm.WireGuardMode) error {
	return c.call(ctx, http.MethodPost, "/v1/wireguard", WireGuardRequest{Mode: mode}, nil)
}
