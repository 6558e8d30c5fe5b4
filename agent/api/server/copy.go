package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"orch/agent/api"
	"orch/agent/api/scope"
	"orch/fsm"
)

var copyRoutes = []route{
	{"GET /v1/services/{name}/files/containers", (*Server).listCopyContainers, deployOrNode, serviceInPath, read("cp")},
	{"GET /v1/services/{name}/files", (*Server).copyFrom, deployOrNode, serviceInPath, action("cp")},
	{"PUT /v1/services/{name}/files", (*Server).copyTo, deployOrNode, serviceInPath, action("cp")},
}

// Copier copies files from and to containers on any node.
type Copier interface {
	CopyContainers(ctx context.Context, r api.FilesRequest) (api.CopyContainers, error)
	CopyFrom(ctx context.Context, r api.FilesRequest, w io.Writer) error
	CopyTo(ctx context.Context, r api.FilesRequest, archive io.Reader) (api.CopyResult, error)
}

// maxCopyPath is the longest path that Linux accepts.
const maxCopyPath = 4095

func (s *Server) listCopyContainers(w http.ResponseWriter, r *http.Request) {
	req, err := readCopyRequest(r)
	if err != nil {
		writeError(w, err)
		return
	}
	if err := s.checkCopy(r, req); err != nil {
		writeError(w, err)
		return
	}

	list, err := s.backend.Copier.CopyContainers(r.Context(), req)
	reply(w, list, err)
}

func (s *Server) copyFrom(w http.ResponseWriter, r *http.Request) {
	req, err := s.beginCopy(r, "from")
	if err != nil {
		writeError(w, err)
		return
	}

	s.sendStream(w, r, req.Service, "application/x-tar", func(w io.Writer) error {
		return s.backend.Copier.CopyFrom(r.Context(), req, w)
	})
}

func (s *Server) copyTo(w http.ResponseWriter, r *http.Request) {
	body, done := uploadBody(w, r)
	defer done()

	req, err := s.beginCopy(r, "to")
	if err != nil {
		writeError(w, err)
		return
	}
	if req.Previous {
		writeError(w, api.BadRequestf("a previous container can only be read"))
		return
	}

	result, err := s.backend.Copier.CopyTo(r.Context(), req, body)
	reply(w, result, err)
}

func readCopyRequest(r *http.Request) (api.FilesRequest, error) {
	query := r.URL.Query()
	number, err := queryInt(r, "number")

	return api.FilesRequest{
		Service: r.PathValue("name"), Number: number, Node: query.Get("node"), Path: query.Get("path"),
		Previous: query.Get("previous") == "1", Loose: query.Get("loose") == "1",
	}, err
}

// beginCopy puts a copy on record, and checks it.
func (s *Server) beginCopy(r *http.Request, direction string) (api.FilesRequest, error) {
	req, err := readCopyRequest(r)
	if err != nil {
		return req, err
	}

	detail := fmt.Sprintf("%s=%.300q", direction, req.Path)
	if req.Previous {
		detail = "previous " + detail
	}
	auditOf(r).describe(req.Service, req.Number, detail)

	if err := s.checkCopy(r, req); err != nil {
		return req, err
	}
	if req.Number < 1 || req.Node == "" {
		return req, api.BadRequestf("number and node are missing: take them from the list of containers")
	}
	if req.Path == "" || len(req.Path) > maxCopyPath || strings.ContainsRune(req.Path, 0) {
		return req, api.BadRequestf("path: expected a path in the container, got %.100q", req.Path)
	}

	s.log.Info("copying files", "by", s.callerName(r), "service", req.Service, "number", req.Number, direction, req.Path)
	return req, nil
}

// checkCopy applies the rules of exec, which can do all that a copy can.
func (s *Server) checkCopy(r *http.Request, req api.FilesRequest) error {
	if err := s.checkOpenedBackups(r, byService(req.Service)); err != nil {
		return err
	}
	if err := s.checkScope(r.Context(), func(a scope.Access) error { return a.CheckExec(req.Service) }); err != nil {
		return err
	}

	if _, exists := s.view().Service(req.Service); !exists {
		return fmt.Errorf("%w: %q", fsm.ErrNoSuchService, req.Service)
	}
	if s.backend.Copier == nil {
		return api.BadRequestf("this node cannot copy files")
	}
	return nil
}
