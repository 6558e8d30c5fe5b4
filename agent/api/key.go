package api

import (
	"context"
	"net/http"
	"time"
)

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

// RevokedInfo describes a node whose key is revoked.
type RevokedInfo struct {
	Node  string    `json:"node"`
	Since time.Time `json:"since"`
}

// Trust returns the cluster's CAs, keys and users.
func (c *Client) Trust(ctx context.Context) (t Trust, err error) {
	return t, c.call(ctx, http.MethodGet, "/v1/trust", nil, &t)
}

// Rotated reports that a new CA is trusted in addition to the signing one.
type Rotated struct {
	Begun bool `json:"begun"` // false if a rotation was already in progress
	// Certificate is the calling user's certificate from the new CA, and Authorities are the CAs to
	// trust with it. Both are empty on the Unix socket.
	Certificate []byte `json:"certificate,omitempty"` // PEM
	Authorities []byte `json:"authorities,omitempty"` // PEM
}

// RotateCA starts a CA rotation.
func (c *Client) RotateCA(ctx context.Context) (r Rotated, err error) {
	return r, c.call(ctx, http.MethodPost, "/v1/ca/rotate", nil, &r)
}

// RotateGossip starts a gossip key rotation.
func (c *Client) RotateGossip(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/gossip/rotate", nil, nil)
}
