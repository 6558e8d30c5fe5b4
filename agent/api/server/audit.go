package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"orch/agent/api"
)

var auditRoutes = []route{
	{"GET /v1/audit", serveAudit((*Server).searchAuditInScope), admin, checkedByHandler, read("audit")},
	nodeRoute("GET /v1/node/audit", serveAudit((*Server).searchNodeAudit)),
}

// Auditor keeps this node's audit log, and reads those of all nodes.
type Auditor interface {
	// Record stores an entry. It replaces a running one with the same ID.
	Record(e api.AuditEntry)
	// Search emits the entries of all nodes, oldest first.
	Search(ctx context.Context, q api.AuditQuery, emit func(api.AuditEntry) error) error
	// SearchNode does the same for this node.
	SearchNode(ctx context.Context, q api.AuditQuery, emit func(api.AuditEntry) error) error
}

func serveAudit(search func(*Server, *http.Request, api.AuditQuery, func(api.AuditEntry) error) error) routeHandler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) {
		v := r.URL.Query()
		q := api.AuditQuery{User: v.Get("user"), Project: v.Get("project"), Grep: v.Get("grep")}
		var errs [3]error
		q.Tail, errs[0] = queryInt(r, "tail")
		q.Since, errs[1] = queryTime(r, "since")
		q.Until, errs[2] = queryTime(r, "until")
		if err := cmp.Or(errors.Join(errs[:]...), q.Validate()); err != nil {
			writeError(w, err)
		} else if s.backend.Audit == nil {
			http.NotFound(w, r)
		} else {
			streamJSON(w, func(emit func(api.AuditEntry) error) error { return search(s, r, q, emit) })
		}
	}
}

func (s *Server) searchNodeAudit(r *http.Request, q api.AuditQuery, emit func(api.AuditEntry) error) error {
	if err := json.Unmarshal([]byte(r.URL.Query().Get("scope")), &q.Scope); err != nil {
		return fmt.Errorf("%w: invalid scope: %w", api.ErrBadRequest, err)
	}
	return s.backend.Audit.SearchNode(r.Context(), q, emit)
}

func (s *Server) searchAuditInScope(r *http.Request, q api.AuditQuery, emit func(api.AuditEntry) error) error {
	if s.scope != nil {
		s.backend.Proposer.CatchUp(r.Context())
		a := s.scope.access()
		if err := a.CheckProject(q.Project); err != nil && q.Project != "" {
			return err
		}
		q.Scope = map[string]uint64{}
		for _, p := range a.Projects() {
			q.Scope[p.Name] = p.Created
		}
	}
	return s.backend.Audit.Search(r.Context(), q, emit)
}
