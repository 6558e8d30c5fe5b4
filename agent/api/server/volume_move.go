package server

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
)

var volumeMoveRoutes = []route{
	{"POST /v1/volumes/{key}/move", (*Server).requestMove,
		deploy, volumeInPath, action("volume move", "to").unless(dryInBody)},
	{"POST /v1/volumes/{key}/abandon", (*Server).abandonVolume,
		admin, volumeInPath, action("volume abandon", "to").unless(dryInBody)},
}

func (s *Server) requestMove(w http.ResponseWriter, r *http.Request) { s.moveVolume(w, r, copyData) }

func (s *Server) abandonVolume(w http.ResponseWriter, r *http.Request) {
	s.moveVolume(w, r, abandonData)
}

// moveMode selects what happens to the data of a volume that moves to a new node.
type moveMode int

const (
	copyData moveMode = iota
	abandonData
)

func (s *Server) moveVolume(w http.ResponseWriter, r *http.Request, mode moveMode) {
	var req api.MoveRequest
	if err := readJSON(w, r, &req); err != nil {
		writeError(w, err)
		return
	}

	key := r.PathValue("key")
	if _, err := s.volumeView(r.Context(), key, req.To); err != nil {
		writeError(w, err)
		return
	}

	var p api.MovePlan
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

// VolumePeer serves other nodes' requests about this node's volume directory.
type VolumePeer interface {
	// ReadNonce returns the nonce that a node has written, as this node reads it.
	ReadNonce(node string) (string, error)
	// OpenCopy checks that target may receive that round, and returns the function that sends it.
	OpenCopy(ctx context.Context, target string, c api.CopyRequest) (func(context.Context, io.ReadWriteCloser), error)
}

var volumePeerRoutes = []route{
	nodeRoute("GET /v1/node/volume-nonce", (*Server).readNonce),
	nodeRoute("GET /v1/node/volume-copy", (*Server).sendVolume),
}

func (s *Server) readNonce(w http.ResponseWriter, r *http.Request) {
	nonce, err := s.backend.VolumePeer.ReadNonce(s.identify(r).Node)
	reply(w, api.NonceResponse{Nonce: nonce}, err)
}

func (s *Server) sendVolume(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	move, err := queryInt(r, "move")
	var send func(context.Context, io.ReadWriteCloser)
	if err == nil {
		send, err = s.backend.VolumePeer.OpenCopy(r.Context(), s.identify(r).Node,
			api.CopyRequest{Key: q.Get("key"), Move: uint64(move), Final: q.Get("final") == "1", Arch: q.Get("arch")})
	}

	var conn net.Conn
	if err == nil {
		// The target sends nothing before it has the 101, so the server has buffered nothing.
		conn, _, err = http.NewResponseController(w).Hijack()
	}
	if err != nil {
		writeError(w, err)
		return
	}
	defer conn.Close()

	if switchProtocols(conn, api.CopyProtocol) == nil {
		send(r.Context(), conn)
	}
}
