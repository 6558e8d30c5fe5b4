package api

import (
	"context"
	"net/http"
	"time"
)

// Call says that the containers of one service have called another by name, or have tried to.
type Call struct {
	Caller        string    `json:"caller"` // empty if only its project is known
	CallerProject string    `json:"caller_project,omitempty"`
	Callee        string    `json:"callee"`
	CalleeProject string    `json:"callee_project,omitempty"`
	Last          time.Time `json:"last,omitzero"` // when a connection was last open
	LastRefused   time.Time `json:"last_refused,omitzero"`
	Open          int       `json:"open,omitempty"` // connections
	// Allow is the line or the command that would allow the call. It is empty if it is allowed. A line belongs in the
	// callee's spec, unless its comment names another.
	Allow string `json:"allow,omitempty"`
}

// Calls is what the nodes remember of the calls between services.
type Calls struct {
	Calls []Call `json:"calls"`
	// Since has, for each node, the time since which it knows all calls of its containers.
	Since map[string]time.Time `json:"since"`
	// Missing are the nodes that did not respond.
	Missing []string `json:"missing,omitempty"`
}

// Calls lists which service has called which.
func (c *Client) Calls(ctx context.Context) (calls Calls, err error) {
	return calls, c.call(ctx, http.MethodGet, "/v1/calls", nil, &calls)
}

// NodeCalls returns the calls of one node's containers, as it has recorded them.
func (c *Client) NodeCalls(ctx context.Context) (calls Calls, err error) {
	return calls, c.call(ctx, http.MethodGet, "/v1/node/calls", nil, &calls)
}
