package server

import (
	"context"
	"net/http"

	"orch/agent/api"
	"orch/fsm"
)

var upgradeRoutes = []route{
	{"POST /v1/upgrade", (*Server).finishUpgrade, admin, denied, action("upgrade --finish")},
}

// Upgrader lets nodes of two releases share a cluster.
type Upgrader interface {
	// CheckSupported returns an error if some node would not understand a command.
	CheckSupported(ctx context.Context, c fsm.Command) error
	// FinishUpgrade raises the state level to the highest that every node supports.
	FinishUpgrade(ctx context.Context, by string) (api.Upgrade, error)
}

func (s *Server) finishUpgrade(w http.ResponseWriter, r *http.Request) {
	var u api.Upgrade
	err := retry(r.Context(), idempotent, func(ctx context.Context, _ bool) (err error) {
		u, err = s.backend.Upgrader.FinishUpgrade(ctx, s.callerName(r))
		return err
	})
	reply(w, u, err)
}
