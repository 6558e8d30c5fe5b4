package api

import (
	"context"
	"net/http"
)

// Recovery describes what a node has of a cluster that has lost its quorum, and what a recovery on
// this node would do.
type Recovery struct {
	ClusterID string      `json:"cluster_id"`
	Node      string      `json:"node"`   // the queried node
	Leader    string      `json:"leader"` // empty if there is no leader, as expected for a recovery
	Epoch     uint64      `json:"epoch"`  // increases with each recovery; 0 before the first
	Position  LogPosition `json:"holds"`
	Members   []Survivor  `json:"members"` // the other current, former and prospective voters
	Services  int         `json:"services"`
	Rows      int         `json:"rows"`
	// Refused explains why this node cannot be recovered, and what to do. It is empty if it can be.
	Refused string `json:"refused"`
}

// LogPosition identifies the last log entry on a node's disk.
type LogPosition struct {
	Term    uint64 `json:"term"`
	Index   uint64 `json:"index"`
	Applied uint64 `json:"applied_index"`
}

// Less reports whether p is behind o. Terms are compared first.
func (p LogPosition) Less(o LogPosition) bool {
	if p.Term != o.Term {
		return p.Term < o.Term
	}
	return p.Index < o.Index
}

// Survivor describes another member. It has survived if it responds.
type Survivor struct {
	ID        string      `json:"id"`
	Addr      string      `json:"addr"` // Raft address
	Voter     bool        `json:"voter"`
	Reachable bool        `json:"answers"`
	Position  LogPosition `json:"holds"`
	Leader    string      `json:"leader,omitempty"` // its leader; if set, there may be a quorum that this node cannot reach
}

// RecoverRequest forms a cluster from the survivors. It carries the log position that the user saw,
// and is refused if that has changed.
type RecoverRequest struct {
	ClusterID string `json:"cluster_id"`
	Term      uint64 `json:"term"`
	Index     uint64 `json:"index"`
}

// FollowRequest tells a survivor to set its log aside and wait for the recovered cluster.
type FollowRequest struct {
	ClusterID string `json:"cluster_id"`
	Node      string `json:"node"` // the recovered node
	Epoch     uint64 `json:"epoch"`
}

// Recovery returns what the node has, and what recovering it would do.
func (c *Client) Recovery(ctx context.Context) (p Recovery, err error) {
	return p, c.call(ctx, http.MethodGet, "/v1/recover", nil, &p)
}

// Recover forms a cluster from the survivors.
func (c *Client) Recover(ctx context.Context, o RecoverRequest) (p Recovery, err error) {
	return p, c.call(ctx, http.MethodPost, "/v1/recover", o, &p)
}

// Follow tells a survivor to follow the recovered node.
func (c *Client) Follow(ctx context.Context, o FollowRequest) error {
	return c.call(ctx, http.MethodPost, "/v1/node/follow", o, nil)
}
