package server

import (
	"fmt"
	"net/http"

	"orch/agent/api"
	"orch/fsm"
)

var wireGuardRoutes = []route{
	{"POST /v1/wireguard", withBody((*Server).setWireGuard), admin, denied, action("wireguard", "mode")},
}

func (s *Server) setWireGuard(w http.ResponseWriter, r *http.Request, request api.WireGuardRequest) {
	if request.Mode == "" { // without a mode the command would pass the level check
		writeError(w, fmt.Errorf(`%w: mode is missing, expected "on" or "off"`, api.ErrBadRequest))
		return
	}
	s.proposeAndReply(w, r, fsm.SetWireGuard{Mode: request.Mode, By: s.callerName(r)})
}
