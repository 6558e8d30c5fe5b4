package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"orch/agent/api/plan"
)

// MovePlan is what moving a volume does. Package plan documents its fields.
type MovePlan = plan.MovePlan

// MoveRequest is the body of a move, and of abandoning a volume's data.
type MoveRequest struct {
	To  string `json:"to"`
	Dry bool   `json:"dry,omitempty"` // only check and plan
	// Epoch, if set, makes the request fail if the volume's epoch is no longer the one that the
	// user saw.
	Epoch *uint64 `json:"epoch,omitempty"`
}

// MoveVolume starts moving a volume with its data.
func (c *Client) MoveVolume(ctx context.Context, name string, req MoveRequest) (plan MovePlan, err error) {
	err = c.volumeCall(ctx, http.MethodPost, volumePath(name, "/move", nil), req, &plan)
	return plan, err
}

// AbandonVolume assigns a volume to a node without its data.
func (c *Client) AbandonVolume(ctx context.Context, name string, req MoveRequest) (plan MovePlan, err error) {
	err = c.volumeCall(ctx, http.MethodPost, volumePath(name, "/abandon", nil), req, &plan)
	return plan, err
}

// CopyRequest asks the owner of a volume for one round of a move or a standby copy.
type CopyRequest struct {
	Key   string
	Move  uint64 // the ID of the move or the standby copy
	Final bool
	Arch  string // the target's GOARCH
}

// CopyProtocol is the protocol that a copy connection is upgraded to.
const CopyProtocol = "orch-volume-copy"

// NonceResponse is the response to Client.VolumeNonce.
type NonceResponse struct {
	Nonce string `json:"nonce"`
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
