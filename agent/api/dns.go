package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"orch/fsm"
)

// DNSLoginRequest is a user's token for a DNS provider.
type DNSLoginRequest struct {
	Provider string   `json:"provider"`
	Token    string   `json:"token"`
	Zones    []string `json:"zones,omitempty"`   // empty for all zones of the token
	URL      string   `json:"api_url,omitempty"` // empty for the provider's own
}

// DNSStatus describes the DNS login, without its token, and the records that failover manages.
type DNSStatus struct {
	Provider string            `json:"provider"` // empty without a login
	Zones    []string          `json:"zones,omitempty"`
	Checked  bool              `json:"checked"` // the leader has read the zones with the current settings
	Problem  string            `json:"problem,omitempty"`
	Records  []fsm.DNSRecord   `json:"records,omitempty"`
	Assigned map[string]string `json:"assigned,omitempty"` // the nodes of the addresses that users assigned
	Unlisted []string          `json:"unlisted,omitempty"` // the nodes without a managed record
}

// DNS returns the DNS login and the managed records.
func (c *Client) DNS(ctx context.Context) (s DNSStatus, err error) {
	return s, c.call(ctx, http.MethodGet, "/v1/dns", nil, &s)
}

// DNSLogin verifies and stores a DNS provider's token.
func (c *Client) DNSLogin(ctx context.Context, r DNSLoginRequest) error {
	return c.call(ctx, http.MethodPost, "/v1/dns", r, nil)
}

// DNSLogout removes the token. Without force, it fails while a record is withdrawn.
func (c *Client) DNSLogout(ctx context.Context, force bool) error {
	return c.call(ctx, http.MethodDelete, fmt.Sprintf("/v1/dns?force=%t", force), nil, nil)
}

// AssignAddresses replaces the addresses that count as a node's in addition to those it reports.
func (c *Client) AssignAddresses(ctx context.Context, node string, addrs []string) error {
	return c.call(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(node)+"/addresses", map[string][]string{"addresses": addrs}, nil)
}

// NodeAddresses returns the IP addresses of the node. Only nodes may call it.
func (c *Client) NodeAddresses(ctx context.Context) (addrs []string, err error) {
	return addrs, c.call(ctx, http.MethodGet, "/v1/node/addresses", nil, &addrs)
}
