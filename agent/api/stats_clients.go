package api

import (
	"context"
	"net/http"
	"net/url"

	"orch/agent/api/stats"
)

// The parts of a ClientReport.
type (
	ClientCounts  = stats.ClientReport
	ClientRanking = stats.ClientRanking
	ClientEntry   = stats.ClientEntry
	ClientLoad    = stats.ClientLoad
)

// ClientQuery selects services. Its zero value selects all that the caller may see.
type ClientQuery struct {
	Service string
	Project string
}

// ClientReport says who has sent requests from outside in the last five minutes, to all nodes.
type ClientReport struct {
	ClientCounts
	// BehindProxy means that all clients look like one proxy. Advice then says why, and what to do.
	BehindProxy bool          `json:"behind_proxy"`
	Advice      string        `json:"advice,omitempty"`
	Missing     []MissingNode `json:"missing"`
}

// Clients returns the user agents and networks with the most requests or the most time.
func (c *Client) Clients(ctx context.Context, q ClientQuery) (r ClientReport, err error) {
	v := url.Values{"service": {q.Service}, "project": {q.Project}}
	return r, c.call(ctx, http.MethodGet, "/v1/clients?"+v.Encode(), nil, &r)
}

// NodeClientQuery selects the services of one node's counts.
type NodeClientQuery struct {
	Services []string `json:"services"`
}

// NodeClients returns the counts of one node. Only other nodes may call it.
func (c *Client) NodeClients(ctx context.Context, q NodeClientQuery) (counts ClientCounts, err error) {
	err = c.call(ctx, http.MethodPost, "/v1/node/clients", q, &counts)
	return counts, err
}
