package api

import (
	"bytes"
	"context"
	"net/http"
	"strconv"

	"orch/fsm"
)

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

// Table returns the current state from the leader at this client's address.
func (c *Client) Table(ctx context.Context) (*fsm.State, error) {
	r, err := c.open(ctx, http.MethodGet, "/v1/node/table", nil)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return fsm.ReadSnapshot(r)
}
