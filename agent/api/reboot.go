package api

import (
	"context"
	"net/http"

	"orch/fsm"
)

// Boot is a node's report about the current boot of its machine.
type Boot struct {
	// ID is absent if orchd may not reboot the machine.
	ID string `json:"id,omitempty"`
	// RebootReason says why the machine needs a reboot, if it does.
	RebootReason string `json:"reboot_reason,omitempty"`
}

// RebootRequest asks for a rolling reboot of Nodes, or of all nodes.
type RebootRequest struct {
	fsm.RebootRequest
	All   bool `json:"all,omitempty"`
	Force bool `json:"force,omitempty"` // accept the risks of the plan
	Dry   bool `json:"dry,omitempty"`
}

// RebootStep is what the reboot of one node does to the containers that it has now.
type RebootStep struct {
	Node   string   `json:"node"`
	Moves  []string `json:"moves,omitempty"`
	Stops  []string `json:"stops,omitempty"`
	Pauses []string `json:"pauses,omitempty"`
	Risks  []string `json:"risks,omitempty"`
}

// CancelRebootRequest is the body of Client.CancelReboot.
type CancelRebootRequest struct {
	Force bool `json:"force,omitempty"`
}

// Reboot plans a rolling reboot and, unless the request is dry, begins it.
func (c *Client) Reboot(ctx context.Context, r RebootRequest) (steps []RebootStep, err error) {
	return steps, c.call(ctx, http.MethodPost, "/v1/reboot", r, &steps)
}

// RebootProgress returns the latest rolling reboot.
func (c *Client) RebootProgress(ctx context.Context) (r fsm.RollingReboot, err error) {
	return r, c.call(ctx, http.MethodGet, "/v1/reboot", nil, &r)
}

// CancelReboot stops a rolling reboot. Without force, a machine that is booting may come back first.
func (c *Client) CancelReboot(ctx context.Context, force bool) error {
	return c.call(ctx, http.MethodPost, "/v1/reboot/cancel", CancelRebootRequest{force}, nil)
}
