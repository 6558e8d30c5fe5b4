package api

import (
	"context"
	"net/http"

	"orch/fsm"
)

// Healthy returns nil if orchd responds.
func (c *Client) Healthy(ctx context.Context) error {
	return c.call(ctx, http.MethodGet, "/-/healthy", nil, nil)
}

// Ready returns nil if the node is ready for requests, and otherwise the reason why not.
func (c *Client) Ready(ctx context.Context) error {
	return c.call(ctx, http.MethodGet, "/-/ready", nil, nil)
}

// RowRef names a generation of a row.
type RowRef struct {
	Service    string `json:"service"`
	Number     int    `json:"number"`
	Generation uint64 `json:"generation"`
	// Check selects "ready" or "rollout.check" for a probe, instead of the health check.
	Check string `json:"check,omitempty"`
}

// ProbeResult is the result of a health check by the container's own node.
type ProbeResult struct {
	Healthy bool          `json:"healthy"`
	Reason  string        `json:"reason"`
	Code    fsm.CauseCode `json:"code,omitempty"`
	Silent  bool          `json:"silent,omitempty"` // the check timed out
	// Refused means that the connection was refused or closed, so the container did not answer.
	Refused bool `json:"refused,omitempty"`
}

// Probe asks a node to check the health of one of its containers.
func (c *Client) Probe(ctx context.Context, r RowRef) (v ProbeResult, err error) {
	return v, c.call(ctx, http.MethodPost, "/v1/node/probe", r, &v)
}

// Suspect asks the leader to check a container's health immediately.
func (c *Client) Suspect(ctx context.Context, r RowRef) error {
	return c.call(ctx, http.MethodPost, "/v1/suspect", r, nil)
}
