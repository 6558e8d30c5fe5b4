package server

import (
	"context"
	"fmt"
	"net/http"

	"orch/agent/api"
	"orch/fsm"
)

var rebootRoutes = []route{
	{"GET /v1/reboot", (*Server).rebootProgress, admin, denied, read("node reboot")},
	{"POST /v1/reboot", withBody((*Server).beginReboot),
		admin, denied, action("node reboot", "nodes", "all", "force").unless(dryInBody)},
	{"POST /v1/reboot/cancel", withBody((*Server).cancelReboot), admin, denied, action("node reboot --cancel")},
}

// RebootPlanner checks a request, and returns its plan and the command that begins it.
type RebootPlanner interface {
	PlanReboot(ctx context.Context, r api.RebootRequest) ([]api.RebootStep, fsm.BeginReboot, error)
}

func (s *Server) beginReboot(w http.ResponseWriter, r *http.Request, request api.RebootRequest) {
	if s.backend.Reboots == nil {
		writeError(w, fmt.Errorf("%w: this node cannot plan a reboot", api.ErrBadRequest))
		return
	}
	steps, begin, err := s.backend.Reboots.PlanReboot(r.Context(), request)
	begin.By = s.callerName(r)
	if err == nil && !request.Dry {
		err = s.commitCommand(r.Context(), idempotent, begin)
	}
	reply(w, steps, err)
}

func (s *Server) rebootProgress(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, s.view().Reboot)
}

func (s *Server) cancelReboot(w http.ResponseWriter, r *http.Request, request api.CancelRebootRequest) {
	s.proposeAndReply(w, r, fsm.StopReboot{Reason: fsm.RebootCanceled, Code: fsm.CauseRequested,
		AwaitBoot: !request.Force, By: s.callerName(r)})
}
