package api

import (
	"context"
	"crypto"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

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

// GrantRequest requests a client certificate for a user.
type GrantRequest struct {
	Name    string   `json:"name"`
	Role    fsm.Role `json:"role"`
	Request []byte   `json:"request"` // PKCS #10
	TTLMS   int64    `json:"ttl_ms"`  // lifetime of the certificate
	// Projects, if set, limits the role to these isolated projects.
	Projects fsm.UserScope `json:"projects,omitempty"`
}

// Granted is everything that a user needs to connect, except the private key.
type Granted struct {
	ClusterID   string    `json:"cluster_id"`
	Name        string    `json:"name"`
	Role        fsm.Role  `json:"role"`
	Certificate []byte    `json:"certificate"` // PEM
	Authorities []byte    `json:"authorities"` // PEM
	Addrs       []string  `json:"addrs"`       // API addresses of all nodes
	Until       time.Time `json:"until"`
	// Public has the addresses on the HTTPS port, if the API is served there.
	Public *PublicAPIStatus `json:"public,omitempty"`
}

// Rotated reports that a new CA is trusted in addition to the signing one.
type Rotated struct {
	Begun bool `json:"begun"` // false if a rotation was already in progress
	// Certificate is the calling user's certificate from the new CA, and Authorities are the CAs to
	// trust with it. Both are empty on the Unix socket.
	Certificate []byte `json:"certificate,omitempty"` // PEM
	Authorities []byte `json:"authorities,omitempty"` // PEM
}

// Trust describes the cluster's CAs, keys and users, without secrets.
type Trust struct {
	Node        CertInfo        `json:"node"` // the queried node's certificate
	Authorities []AuthorityInfo `json:"authorities"`
	Token       TokenInfo       `json:"token"`
	Gossip      []KeyInfo       `json:"gossip"`
	Users       []UserInfo      `json:"people"`
	Revoked     []RevokedInfo   `json:"revoked"`
	Pending     string          `json:"pending"` // what a key rotation is waiting for; empty if there is none
}

// CertInfo describes a node's certificate.
type CertInfo struct {
	Node  string    `json:"node"`
	CA    string    `json:"ca"` // digest
	Until time.Time `json:"until"`
	Renew time.Time `json:"renew"`
}

// AuthorityInfo describes a trusted CA.
type AuthorityInfo struct {
	Digest string    `json:"digest"`
	Signs  bool      `json:"signs"`
	Since  time.Time `json:"since"`
	Until  time.Time `json:"until"`
}

// TokenInfo is the join token without its secret.
type TokenInfo struct {
	Expires time.Time `json:"expires"`
	Uses    int       `json:"uses"`
}

// KeyInfo is a key without its secret.
type KeyInfo struct {
	ID    string    `json:"id"`
	Since time.Time `json:"since"`
}

// UserInfo describes a user with remote access to the API.
type UserInfo struct {
	Name  string    `json:"name"`
	Role  fsm.Role  `json:"role"`
	Until time.Time `json:"until"`
	By    string    `json:"by"`
	// Projects is set for a scoped user.
	Projects fsm.UserScope `json:"projects,omitempty"`
}

// RevokedInfo describes a node whose key is revoked.
type RevokedInfo struct {
	Node  string    `json:"node"`
	Since time.Time `json:"since"`
}

// RevocationResult reports how far a committed revocation has propagated.
type RevocationResult struct {
	Unconfirmed []string `json:"unconfirmed"` // nodes that have not confirmed it; each enforces it once it catches up
}

// replyRevocation responds once all reachable nodes have applied a revocation, and lists the
// others.
func (s *Server) replyRevocation(w http.ResponseWriter, r *http.Request, err error) {
	o := RevocationResult{Unconfirmed: []string{}}
	if err == nil {
		o.Unconfirmed = append(o.Unconfirmed, s.backend.Proposer.Unconfirmed(r.Context())...)
	}
	reply(w, o, err)
}

var trustRoutes = []route{
	// The caller has only a join token, which the handler checks.
	{"POST /v1/admit", (*Server).admit, anonymous, noScopeRule, action("admit node", "node.id")},
	{"GET /v1/trust", (*Server).getTrust, anyRole, denied, read("trust")},
	{"GET /v1/token", (*Server).getToken, admin, denied, action("token show")},
	{"POST /v1/token", (*Server).newToken, admin, denied, action("token rotate")},
	{"POST /v1/people", (*Server).grant, admin, denied, action("grant", "name", "role", "projects")},
	{"DELETE /v1/people/{name}", (*Server).revoke, admin, denied, action("revoke")},
	{"POST /v1/ca/rotate", (*Server).rotateCA, admin, denied, action("ca rotate")},
	{"POST /v1/gossip/rotate", (*Server).rotateGossip, admin, denied, action("gossip rotate")},
}

func (s *Server) getTrust(w http.ResponseWriter, r *http.Request) {
	t, err := s.backend.Users.Trust(r.Context())
	reply(w, t, err)
}

func (s *Server) getToken(w http.ResponseWriter, r *http.Request) {
	t, err := s.backend.Admitter.JoinToken(r.Context())
	reply(w, t, err)
}

func (s *Server) revoke(w http.ResponseWriter, r *http.Request) {
	s.replyRevocation(w, r, retry(r.Context(), notIdempotent, func(ctx context.Context, _ bool) error {
		return s.backend.Users.Revoke(ctx, r.PathValue("name"), s.callerName(r))
	}))
}

func (s *Server) rotateCA(w http.ResponseWriter, r *http.Request) {
	var key crypto.PublicKey
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		key = r.TLS.PeerCertificates[0].PublicKey
	}
	var done Rotated
	err := s.commitWithFreshState(r.Context(), func(ctx context.Context) (err error) {
		done, err = s.backend.Keys.RotateCA(ctx, s.callerName(r), key)
		return err
	})
	reply(w, done, err)
}

func (s *Server) rotateGossip(w http.ResponseWriter, r *http.Request) {
	rotate := func(ctx context.Context) error { return s.backend.Keys.RotateGossip(ctx, s.callerName(r)) }
	reply(w, struct{}{}, s.commitWithFreshState(r.Context(), rotate))
}

// maxAdmitBody limits an unauthenticated request body, in bytes. A node record and a certificate
// request take less than a thousand.
const maxAdmitBody = 16 << 10

// rateLimitDelay delays the response to a rate-limited address, which limits each connection to 20
// requests per second. A node keeps at most 512 connections.
const rateLimitDelay = 50 * time.Millisecond

func (s *Server) admit(w http.ResponseWriter, r *http.Request) {
	done, err := s.backend.Admitter.BeginAttempt(r.RemoteAddr) // before reading the body
	if err != nil {
		select { // slow down floods
		case <-time.After(rateLimitDelay):
		case <-r.Context().Done():
		}
		writeError(w, err)
		return
	}
	defer func() { done(err) }()

	var q AdmitRequest
	r.Body = http.MaxBytesReader(w, r.Body, maxAdmitBody)

	if err = readJSON(w, r, &q); err != nil {
		writeError(w, err)
		return
	}
	if q.Level, err = queryInt(r, "level"); err != nil {
		writeError(w, err)
		return
	}

	q.Level = max(1, q.Level)
	var a Admitted
	err = retry(r.Context(), idempotent, func(ctx context.Context, _ bool) (err error) {
		a, err = s.backend.Admitter.Admit(ctx, q, s.identify(r).Key)
		return err
	})
	reply(w, a, err)
}

// Limits for join tokens and grants.
const (
	maxTokenTTL  = 30 * 24 * time.Hour
	maxTokenUses = 1000
	maxGrantTTL  = 366 * 24 * time.Hour
)

func (s *Server) newToken(w http.ResponseWriter, r *http.Request) {
	var o TokenRequest
	err := readJSON(w, r, &o)

	ttl := time.Duration(o.TTLMS) * time.Millisecond
	switch {
	case err != nil:
	case ttl < time.Second || ttl > maxTokenTTL:
		err = fmt.Errorf("%w: invalid ttl %s: expected 1s to %s, for example 1h", ErrBadRequest, appspec.FormatDuration(ttl), appspec.FormatDuration(maxTokenTTL))
	case o.Uses < 1 || o.Uses > maxTokenUses:
		err = fmt.Errorf("%w: invalid number of uses %d: expected 1 to %d", ErrBadRequest, o.Uses, maxTokenUses)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	var t JoinToken
	err = s.commit(r.Context(), idempotent, func(ctx context.Context, _ bool) (err error) {
		t, err = s.backend.Admitter.NewJoinToken(ctx, o, s.callerName(r))
		return err
	})
	reply(w, t, err)
}

func (s *Server) grant(w http.ResponseWriter, r *http.Request) {
	var o GrantRequest
	err := readJSON(w, r, &o)

	ttl := time.Duration(o.TTLMS) * time.Millisecond
	switch {
	case err != nil:
	case !o.Role.Valid():
		err = fmt.Errorf("%w: invalid role %q: expected read, deploy or admin", ErrBadRequest, o.Role)
	case ttl < time.Minute || ttl > maxGrantTTL:
		err = fmt.Errorf("%w: invalid ttl %s: expected 1m to %s, for example 30d", ErrBadRequest, appspec.FormatDuration(ttl), appspec.FormatDuration(maxGrantTTL))
	}
	if err != nil {
		writeError(w, err)
		return
	}

	var g Granted
	err = s.commit(r.Context(), idempotent, func(ctx context.Context, _ bool) (err error) {
		g, err = s.backend.Users.Grant(ctx, o, s.callerName(r))
		return err
	})
	if err == nil && s.view().PublicAPI.Enabled {
		g.Public = new(s.publicAPIStatus(r.Context()))
	}

	reply(w, g, err)
}

// Admit asks the cluster to admit a node.
func (c *Client) Admit(ctx context.Context, q AdmitRequest) (a Admitted, err error) {
	return a, c.call(ctx, http.MethodPost, "/v1/admit?level="+strconv.Itoa(fsm.NewestLevel), q, &a)
}

// Trust returns the cluster's CAs, keys and users.
func (c *Client) Trust(ctx context.Context) (t Trust, err error) {
	return t, c.call(ctx, http.MethodGet, "/v1/trust", nil, &t)
}

// JoinToken returns the current join token.
func (c *Client) JoinToken(ctx context.Context) (t JoinToken, err error) {
	return t, c.call(ctx, http.MethodGet, "/v1/token", nil, &t)
}

// NewJoinToken creates a join token and invalidates the previous one.
func (c *Client) NewJoinToken(ctx context.Context, ttl time.Duration, uses int) (t JoinToken, err error) {
	return t, c.call(ctx, http.MethodPost, "/v1/token", TokenRequest{ttl.Milliseconds(), uses}, &t)
}

// Grant issues a client certificate for a user.
func (c *Client) Grant(ctx context.Context, o GrantRequest) (g Granted, err error) {
	return g, c.call(ctx, http.MethodPost, "/v1/people", o, &g)
}

// Revoke revokes a user's access.
func (c *Client) Revoke(ctx context.Context, name string) (o RevocationResult, err error) {
	return o, c.call(ctx, http.MethodDelete, "/v1/people/"+url.PathEscape(name), nil, &o)
}

// RotateCA starts a CA rotation.
func (c *Client) RotateCA(ctx context.Context) (r Rotated, err error) {
	return r, c.call(ctx, http.MethodPost, "/v1/ca/rotate", nil, &r)
}

// RotateGossip starts a gossip key rotation.
func (c *Client) RotateGossip(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/gossip/rotate", nil, nil)
}
