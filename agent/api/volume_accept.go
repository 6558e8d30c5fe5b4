package api

import (
	"context"
	"net/http"

	"orch/fsm"
)

// AcceptVolumeRequest is the body of Client.AcceptVolume.
type AcceptVolumeRequest struct {
	Epoch uint64 `json:"epoch"`
}

func (s *Server) acceptVolume(w http.ResponseWriter, r *http.Request) {
	var req AcceptVolumeRequest
	if err := readJSON(w, r, &req); err != nil {
		writeError(w, err)
		return
	}
	key := r.PathValue("key")
	if _, err := s.volumeView(r.Context(), key, ""); err != nil {
		writeError(w, err)
		return
	}
	s.proposeAndReply(w, r, fsm.AcceptVolume{Key: key, Epoch: req.Epoch, By: s.callerName(r)})
}

// AcceptVolume serves a volume although it went back in time. epoch is that of its VolumeInfo.
func (c *Client) AcceptVolume(ctx context.Context, name string, epoch uint64) error {
	return c.volumeCall(ctx, http.MethodPost, volumePath(name, "/accept", nil), AcceptVolumeRequest{epoch}, &struct{}{})
}
