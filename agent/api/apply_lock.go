package api

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"orch/fsm"
)

// lockProject takes, renews or releases the lock that apply holds on a project.
func (s *Server) lockProject(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	query := r.URL.Query()
	by := s.callerName(r)
	var c fsm.Command = fsm.LockProject{Project: name, ID: query.Get("id"), Renew: query.Get("renew") == "1", By: by}
	if r.Method == http.MethodDelete {
		c = fsm.UnlockProject{Project: name, ID: query.Get("id"), By: by}
	}
	project, _, _ := strings.Cut(name, "/")
	if err := validateProject(project, fsm.ProjectSettings{}); err != nil {
		writeError(w, err)
		return
	}
	err := s.commitCommand(r.Context(), idempotent, c)
	if lock, _ := c.(fsm.LockProject); lock.Renew || errors.Is(err, fsm.ErrLocked) {
		auditOf(r).skipRepeat()
	}
	reply(w, struct{}{}, err)
}

// LockProject takes the lock of a project for the holder id, or renews it; see fsm.LockProject.
func (c *Client) LockProject(ctx context.Context, project, id string, renew bool) error {
	return c.call(ctx, http.MethodPost, projectPath(project)+"/lock?id="+url.QueryEscape(id)+"&renew="+queryFlag(renew), nil, nil)
}

// UnlockProject releases the lock of a project, if id holds it.
func (c *Client) UnlockProject(ctx context.Context, project, id string) error {
	return c.call(ctx, http.MethodDelete, projectPath(project)+"/lock?id="+url.QueryEscape(id), nil, nil)
}

// StartPendingService starts a service whose plan had StartPending, unless a user has stopped it since.
func (c *Client) StartPendingService(ctx context.Context, service string) error {
	return c.call(ctx, http.MethodPost, "/v1/services/"+url.PathEscape(service)+"/start?if_pending=1", nil, nil)
}
