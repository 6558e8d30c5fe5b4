package server

import (
	"context"
	"net/http"

	"orch/agent/api"
)

var clusterRecoveryRoutes = []route{
	{"GET /v1/recover", (*Server).getRecovery, anyRole, denied, read("recover")},
	{"POST /v1/recover", withBody((*Server).recoverCluster), admin, denied, action("recover")},
	nodeRoute("POST /v1/node/follow", withBody((*Server).follow)),
}

// Recoverer restores a cluster that has permanently lost its quorum.
type Recoverer interface {
	Recovery(ctx context.Context) (api.Recovery, error)
	// Recover runs its safety checks within ctx. Once started, the recovery completes even if ctx
	// is done.
	Recover(ctx context.Context, o api.RecoverRequest, by string) (api.Recovery, error)
	// Follow is requested by the recovered node.
	Follow(ctx context.Context, o api.FollowRequest) error
}

func (s *Server) getRecovery(w http.ResponseWriter, r *http.Request) {
	p, err := s.backend.Recoverer.Recovery(r.Context())
	reply(w, p, err)
}

func (s *Server) recoverCluster(w http.ResponseWriter, r *http.Request, o api.RecoverRequest) {
	ctx, cancel := context.WithTimeout(r.Context(), joinTimeout) // limits the initial checks
	defer cancel()
	p, err := s.backend.Recoverer.Recover(ctx, o, s.callerName(r))
	reply(w, p, err)
}

func (s *Server) follow(w http.ResponseWriter, r *http.Request, o api.FollowRequest) {
	reply(w, struct{}{}, s.backend.Recoverer.Follow(r.Context(), o))
}
