package server

import (
	"bytes"
	"context"
	"net/http"
	"strconv"

	"orch/fsm"
)

var snapshotRoutes = []route{
	nodeRoute("GET /v1/node/table", (*Server).getState),
	// The snapshot contains specs.
	{"GET /v1/snapshot", (*Server).getSnapshot, admin, denied, action("snapshot save")},
}

// SnapshotExporter exports the replicated state.
type SnapshotExporter interface {
	// Archive returns a snapshot file. With stale, it may be behind the leader.
	Archive(ctx context.Context, stale bool) ([]byte, error)
}

// getSnapshot serves a snapshot file, as described in docs/reference/recovery.md. With stale=1 it does not
// need a leader.
func (s *Server) getSnapshot(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), writeTimeout)
	defer cancel()
	b, err := s.backend.Snapshots.Archive(ctx, r.URL.Query().Get("stale") == "1")
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/x-tar")
	w.Header().Set("Content-Length", strconv.Itoa(len(b)))
	w.Write(b) // a client detects a truncated file by its checksum
}

// getState serves the whole state as a snapshot. Only the leader can.
func (s *Server) getState(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), writeTimeout)
	defer cancel()
	v, err := s.backend.State.LeaderView(ctx)
	var b bytes.Buffer
	if err == nil {
		err = fsm.WriteSnapshot(&b, v)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.Itoa(b.Len()))
	w.Write(b.Bytes()) // a client detects a truncated snapshot by its checksum
}
