package server

import (
	"context"
	"net/http"

	"orch/agent/api"
)

var healthRoutes = []route{
	nodeRoute("POST /v1/node/probe", withBody((*Server).probe)),
	nodeRoute("POST /v1/suspect", withBody((*Server).suspect)),
}

// HealthHandler serves the unauthenticated health endpoints: /-/healthy reports that orchd is
// running, and /-/ready that this node should receive requests.
func HealthHandler(node interface{ Ready() error }) http.Handler {
	m := http.NewServeMux()
	m.HandleFunc("GET /-/healthy", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, struct{}{}) })
	m.HandleFunc("GET /-/ready", func(w http.ResponseWriter, _ *http.Request) {
		if err := node.Ready(); err != nil {
			writeJSON(w, http.StatusServiceUnavailable,
				map[string]*api.Error{"error": {Code: "not_ready", Message: err.Error()}})
			return
		}
		writeJSON(w, http.StatusOK, struct{}{})
	})
	return m
}

// Prober runs health checks for other nodes.
type Prober interface {
	// Probe checks the health of a local container. An error means that the check could not run.
	Probe(ctx context.Context, r api.RowRef) (api.ProbeResult, error)
	// Suspect makes the leader check a row immediately. It does not block.
	Suspect(r api.RowRef)
}

func (s *Server) probe(w http.ResponseWriter, r *http.Request, ref api.RowRef) {
	result, err := s.backend.Prober.Probe(r.Context(), ref)
	reply(w, result, err)
}

func (s *Server) suspect(w http.ResponseWriter, r *http.Request, ref api.RowRef) {
	s.backend.Prober.Suspect(ref)
	writeJSON(w, http.StatusOK, struct{}{})
}
