package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"orch/fsm"
)

// Admission is the response to a joining node.
type Admission struct {
	ClusterID string     `json:"cluster_id"`
	Nodes     []fsm.Node `json:"nodes"`
	Epoch     uint64     `json:"epoch,omitempty"` // number of the cluster's latest recovery
	// Token lets more nodes join. Only init returns it.
	Token JoinToken `json:"token,omitzero"`
	// Missing are the IDs of the nodes that a join on a member has not found.
	Missing []string `json:"missing,omitempty"`
}

// Init creates a new cluster with this node as its only member.
func (c *Client) Init(ctx context.Context) (a Admission, err error) {
	return a, c.call(ctx, http.MethodPost, "/v1/init", nil, &a)
}

// Join makes the node join the cluster of the node at addr. The node gives up shortly before ctx's deadline,
// so that it can say what it was waiting for.
func (c *Client) Join(ctx context.Context, addr, token string) (a Admission, err error) {
	path := "/v1/join"
	if deadline, ok := ctx.Deadline(); ok {
		left := time.Until(deadline)
		wait := max(left-deadlineMargin, left/2)
		path += "?wait_ms=" + strconv.FormatInt(max(1, wait.Milliseconds()), 10)
	}
	return a, c.call(ctx, http.MethodPost, path, map[string]string{"addr": addr, "token": token}, &a)
}

// AdmitRequest is a node's request to join the cluster.
type AdmitRequest struct {
	Node     fsm.Node `json:"node"`
	Secret   []byte   `json:"secret"`   // the join token's secret
	Request  []byte   `json:"request"`  // PKCS #10; only its public key is used
	Now      int64    `json:"now"`      // the joining node's clock, ms
	Protocol int      `json:"protocol"` // the joining node's protocol version
	// Level is the newest level that the joining node supports. It is sent in the query, because
	// the first release rejects unknown keys in the body.
	Level int `json:"-"`
}

// Admitted is the response to an admitted node. It contains secrets that only this node may see.
type Admitted struct {
	Admission
	Certificate []byte   `json:"certificate"` // PEM
	Authorities []byte   `json:"authorities"` // PEM, one or two
	ClusterKey  []byte   `json:"cluster_key"`
	GossipKeys  [][]byte `json:"gossip_keys"`
}

// Admit asks the cluster to admit a node.
func (c *Client) Admit(ctx context.Context, q AdmitRequest) (a Admitted, err error) {
	return a, c.call(ctx, http.MethodPost, "/v1/admit?level="+strconv.Itoa(fsm.NewestLevel), q, &a)
}

// JoinToken lets nodes join. Token is a secret.
type JoinToken struct {
	Token   string    `json:"token"`
	Addr    string    `json:"addr"` // API address of a node to join through
	Expires time.Time `json:"expires"`
	Uses    int       `json:"uses"` // remaining uses
}

// TokenRequest requests a new join token.
type TokenRequest struct {
	TTLMS int64 `json:"ttl_ms"`
	Uses  int   `json:"uses"`
}

// JoinToken returns the current join token.
func (c *Client) JoinToken(ctx context.Context) (t JoinToken, err error) {
	return t, c.call(ctx, http.MethodGet, "/v1/token", nil, &t)
}

// NewJoinToken creates a join token and invalidates the previous one.
func (c *Client) NewJoinToken(ctx context.Context, ttl time.Duration, uses int) (t JoinToken, err error) {
	return t, c.call(ctx, http.MethodPost, "/v1/token", TokenRequest{ttl.Milliseconds(), uses}, &t)
}

// Leave makes the node move its containers to other nodes and leave the cluster.
func (c *Client) Leave(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/leave", nil, nil)
}

// Transfer transfers leadership to a node. If to is empty, the most up-to-date node is chosen.
func (c *Client) Transfer(ctx context.Context, to string) error {
	if err := checkMayForward(ctx); err != nil {
		return err
	}
	return c.call(ctx, http.MethodPost, "/v1/transfer", map[string]string{"to": to}, nil)
}

// RemoveVoter asks the leader to remove a rejoining node from the Raft configuration.
func (c *Client) RemoveVoter(ctx context.Context, id string) error {
	return c.call(ctx, http.MethodDelete, "/v1/node/votes/"+url.PathEscape(id), nil, nil)
}
