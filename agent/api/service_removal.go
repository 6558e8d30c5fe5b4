package api

import (
	"fmt"
	"net/http"
	"net/url"

	"orch/fsm"
)

// RemovalHeader makes the requests of one 'down' or 'service rm' a single line in the history.
const RemovalHeader = "Orch-Removal"

func setRemovalHeader(header http.Header, r fsm.DeploymentRequest) {
	header.Set(RemovalHeader, url.Values{"id": {r.ID}, "command": {r.Command}}.Encode())
}

// removalOf is deploymentOf for the removal of a service.
func (s *Server) removalOf(r *http.Request) (*fsm.DeploymentRequest, error) {
	text := r.Header.Get(RemovalHeader)
	if text == "" || s.view().AtLevel() < fsm.IntegrityLevel {
		return s.deploymentOf(r)
	}
	values, err := url.ParseQuery(text)
	request := &fsm.DeploymentRequest{ID: values.Get("id"), Command: values.Get("command")}
	if err != nil || len(request.ID) > fsm.MaxReason || !fsm.IsRemovalCommand(request.Command) {
		return nil, fmt.Errorf("%w: header %s: expected id=ID&command=down or id=ID&command=service+rm, got %.80q",
			ErrBadRequest, RemovalHeader, text)
	}
	return request, nil
}

func (s *Server) removeService(w http.ResponseWriter, r *http.Request) {
	deployment, err := s.removalOf(r)
	if err == nil {
		c := fsm.RemoveService{Name: r.PathValue("name"), By: s.callerName(r), Deployment: deployment}
		err = s.commitRemoval(r.Context(), c, fsm.ErrNoSuchService)
	}
	reply(w, struct{}{}, err)
}
