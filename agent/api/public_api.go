package api

import (
	"context"
	"net"
	"net/http"

	"orch/fsm"
)

// PublicProtocol is the ALPN protocol with which a client asks for the API on the HTTPS port.
const PublicProtocol = "orch-api/1"

// PublicListener marks the listener of the HTTPS port for the server.
type PublicListener struct{ net.Listener }

// PublicAPIStatus reports whether and where the nodes serve the API on their HTTPS port.
type PublicAPIStatus struct {
	fsm.PublicAPI
	// Addrs are the HOST:PORT addresses that new bundles get.
	Addrs []string `json:"addrs,omitempty"`
	// Private is set if no node knows a public address, so that Addrs has private ones.
	Private bool `json:"private,omitempty"`
	// Waiting lists the live nodes that do not serve it, and Down the others, which are not in Addrs.
	Waiting []string `json:"waiting,omitempty"`
	Down    []string `json:"down,omitempty"`
}

// PublicAPI returns whether and where the nodes serve the API on their HTTPS port.
func (c *Client) PublicAPI(ctx context.Context) (s PublicAPIStatus, err error) {
	return s, c.call(ctx, http.MethodGet, "/v1/public-api", nil, &s)
}

// SetPublicAPI turns the API on the HTTPS port on or off.
func (c *Client) SetPublicAPI(ctx context.Context, settings fsm.PublicAPI) error {
	return c.call(ctx, http.MethodPost, "/v1/public-api", settings, nil)
}
