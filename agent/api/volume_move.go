package api

import (
	"fmt"
	"net/http"

	"orch/agent/api/plan"
	"orch/fsm"
)

// MoveRequest is the body of a move, and of abandoning a volume's data.
type MoveRequest struct {
	To  string `json:"to"`
	Dry bool   `json:"dry,omitempty"` // only check and plan
	// Epoch, if set, makes the request fail if the volume's epoch is no longer the one that the
	// user saw.
	Epoch *uint64 `json:"epoch,omitempty"`
}

// moveMode selects what happens to the data of a volume that moves to a new node.
type moveMode int

const (
	copyData moveMode = iota
	abandonData
)

func (s *Server) moveVolume(w http.ResponseWriter, r *http.Request, mode moveMode) {
	var req MoveRequest
	if err := readJSON(w, r, &req); err != nil {
		writeError(w, err)
		return
	}

	key := r.PathValue("key")
	if _, err := s.volumeView(r.Context(), key, req.To); err != nil {
		writeError(w, err)
		return
	}

	var p MovePlan
	reply(w, &p, s.retryIfStale(r.Context(), func() (err error) {
		v := s.view()
		c := fsm.MoveVolume{Key: key, Seen: v.Applied, To: req.To, Abandon: mode == abandonData,
			Reason: "requested", By: s.callerName(r)}
		if p, err = plan.Move(v, c); err != nil || req.Dry {
			return err
		}
		if req.Epoch != nil && *req.Epoch != p.Volume.Epoch {
			return fmt.Errorf("%w: volume %s is now on %q", fsm.ErrStale, key, p.Volume.Node)
		}

		// Only a move with its data is retried after an unknown outcome. The repeat is recognized,
		// though it starts again if the first has failed meanwhile.
		if mode == abandonData {
			return s.commitCommand(r.Context(), notIdempotent, c)
		}
		return s.commitCommand(r.Context(), idempotent, c)
	}))
}
