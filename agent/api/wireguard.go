package api

import (
	"context"
	"net/http"

	"orch/fsm"
)

// WireGuardImpairment is Impairment.What for problems with the tunnel between nodes.
const WireGuardImpairment = "wireguard"

// WireGuardRequest turns the tunnel between nodes on or off.
type WireGuardRequest struct {
	Mode fsm.WireGuardMode `json:"mode"`
}

// SetWireGuard turns the tunnel on or off. Status.WireGuard shows when it is in use.
func (c *Client) SetWireGuard(ctx context.Context, mode fsm.WireGuardMode) error {
	return c.call(ctx, http.MethodPost, "/v1/wireguard", WireGuardRequest{Mode: mode}, nil)
}
