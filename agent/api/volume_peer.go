package api

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
)

// CopyRequest asks the owner of a volume for one round of a move or a standby copy.
type CopyRequest struct {
	Key   string
	Move  uint64 // the ID of the move or the standby copy
	Final bool
	Arch  string // the target's GOARCH
}

// VolumePeer serves other nodes' requests about this node's volume directory.
type VolumePeer interface {
	// ReadNonce returns the nonce that a node has written, as this node reads it.
	ReadNonce(node string) (string, error)
	// OpenCopy checks that target may receive that round, and returns the function that sends it.
	OpenCopy(ctx context.Context, target string, c CopyRequest) (func(context.Context, io.ReadWriteCloser), error)
}

// CopyProtocol is the protocol that a copy connection is upgraded to.
const CopyProtocol = "orch-volume-copy"

// NonceResponse is the response to Client.VolumeNonce.
type NonceResponse struct {
	Nonce string `json:"nonce"`
}

var volumePeerRoutes = []route{
	nodeRoute("GET /v1/node/volume-nonce", (*Server).readNonce),
	nodeRoute("GET /v1/node/volume-copy", (*Server).sendVolume),
}

func (s *Server) readNonce(w http.ResponseWriter, r *http.Request) {
	nonce, err := s.backend.VolumePeer.ReadNonce(s.identify(r).Node)
	reply(w, NonceResponse{nonce}, err)
}

func (s *Server) sendVolume(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	move, err := queryInt(r, "move")
	var send func(context.Context, io.ReadWriteCloser)
	if err == nil {
		send, err = s.backend.VolumePeer.OpenCopy(r.Context(), s.identify(r).Node,
			CopyRequest{q.Get("key"), uint64(move), q.Get("final") == "1", q.Get("arch")})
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

	if switchProtocols(conn, CopyProtocol) == nil {
		send(r.Context(), conn)
	}
}

// VolumeNonce returns the nonce that the node reads where the caller has written its own.
func (c *Client) VolumeNonce(ctx context.Context) (string, error) {
	var got NonceResponse
	err := c.call(ctx, http.MethodGet, "/v1/node/volume-nonce", nil, &got)
	return got.Nonce, err
}

// OpenCopy returns the stream of one round. ctx bounds only the request.
func (c *Client) OpenCopy(ctx context.Context, round CopyRequest) (io.ReadWriteCloser, error) {
	q := url.Values{"key": {round.Key}, "move": {strconv.FormatUint(round.Move, 10)}, "arch": {round.Arch}}
	if round.Final {
		q.Set("final", "1")
	}
	return openStream[io.ReadWriteCloser](ctx, c, "/v1/node/volume-copy?"+q.Encode(), CopyProtocol)
}
