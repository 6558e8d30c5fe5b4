package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
)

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

// Archive writes a snapshot file of the cluster's state to w.
func (c *Client) Archive(ctx context.Context, stale bool, w io.Writer) error {
	path := "/v1/snapshot"
	if stale {
		path += "?stale=1"
	}
	r, err := c.open(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer r.Close()
	if _, err := io.Copy(w, r); err != nil {
		return fmt.Errorf("download snapshot from %s: %w", c.name, err)
	}
	return nil
}
