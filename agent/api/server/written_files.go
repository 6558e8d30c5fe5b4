package server

import (
	"context"
	"fmt"
	"net/http"

	"orch/agent/api"
	"orch/fsm"
)

// The names of files are as private as their content, so the route has the role of exec.
var writtenFilesRoutes = []route{
	{"GET /v1/services/{name}/written-files", (*Server).writtenFiles, deployOrNode, serviceInPath, read("apply")},
}

// maxCoveredPaths is more than a spec has mounts.
const maxCoveredPaths = 512

// WrittenFilesLister finds the files that would be lost with the containers of a service.
type WrittenFilesLister interface {
	WrittenFiles(ctx context.Context, q api.WrittenFilesQuery) api.WrittenFiles
}

func (s *Server) writtenFiles(w http.ResponseWriter, r *http.Request) {
	q := api.DecodeWrittenFilesQuery(r.PathValue("name"), r.URL.Query())
	if len(q.Covered) > maxCoveredPaths {
		writeError(w, api.BadRequestf("covered: expected at most %d paths, got %d", maxCoveredPaths, len(q.Covered)))
		return
	}

	v := s.view()
	if _, exists := v.Service(q.Service); !exists {
		writeError(w, fmt.Errorf("%w: %.80q", fsm.ErrNoSuchService, q.Service))
		return
	}

	var files api.WrittenFiles
	if s.backend.WrittenFiles != nil && v.AtLevel() >= fsm.SafeDefaultsLevel {
		files = s.backend.WrittenFiles.WrittenFiles(r.Context(), q)
	}
	writeJSON(w, http.StatusOK, files)
}
