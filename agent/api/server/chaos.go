package server

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"orch/agent/api"
)

var chaosRoutes = []route{
	{"POST /v1/chaos", withBody((*Server).chaos),
		adminOrNode, denied, action("chaos", "service", "fault").unless(dryInBody)},
}

// FaultInjector injects faults for chaos testing.
type FaultInjector interface {
	// Chaos injects a fault if the cluster can tolerate it. For a pause it returns when the pause is
	// over; canceling ctx ends the pause.
	Chaos(ctx context.Context, o api.ChaosRequest, by string) (api.ChaosTarget, error)
}

func (s *Server) chaos(w http.ResponseWriter, r *http.Request, o api.ChaosRequest) {
	err := o.Check()
	if err == nil && o.Local && s.identify(r).Node == "" {
		err = fmt.Errorf("%w: local is reserved for requests between nodes: omit it", api.ErrBadRequest)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	// A pause can be longer than the server's read timeout.
	if err := http.NewResponseController(w).SetReadDeadline(time.Time{}); err != nil {
		writeError(w, err)
		return
	}
	t, err := s.backend.Faults.Chaos(r.Context(), o, s.callerName(r))
	reply(w, t, err)
}
