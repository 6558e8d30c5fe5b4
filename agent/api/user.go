package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"orch/fsm"
)

// Identity describes the caller of a request. The zero Identity is anonymous.
type Identity struct {
	Name string   // for the history and error messages
	Role fsm.Role // the user's role; empty if the caller is not a user
	Node string   // the node ID, if the caller is authenticated as a cluster member
	// Key is the digest of the public key that the caller presented, even an anonymous one. It is
	// empty on the Unix socket.
	Key string
	// Refused is set if the caller's certificate is no longer accepted. It wraps ErrRemoved or
	// ErrLeft and says what to do.
	Refused error
	// Projects, if set, limits Role to these projects.
	Projects fsm.UserScope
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

// UserInfo describes a user with remote access to the API.
type UserInfo struct {
	Name  string    `json:"name"`
	Role  fsm.Role  `json:"role"`
	Until time.Time `json:"until"`
	By    string    `json:"by"`
	// Projects is set for a scoped user.
	Projects fsm.UserScope `json:"projects,omitempty"`
	// ExposedTo names a revoked admin who may have a copy of the user's bundle.
	ExposedTo string `json:"exposed_to,omitempty"`
}

// RevocationResult reports how far a committed revocation has propagated.
type RevocationResult struct {
	Unconfirmed []string `json:"unconfirmed"` // nodes that have not confirmed it; each enforces it once it catches up
	// TokenReplaced is set if the join token was replaced, because the revoked user could read it.
	TokenReplaced bool `json:"token_replaced,omitempty"`
}

// Grant issues a client certificate for a user.
func (c *Client) Grant(ctx context.Context, o GrantRequest) (g Granted, err error) {
	return g, c.call(ctx, http.MethodPost, "/v1/people", o, &g)
}

// Revoke revokes a user's access.
func (c *Client) Revoke(ctx context.Context, name string) (o RevocationResult, err error) {
	return o, c.call(ctx, http.MethodDelete, "/v1/people/"+url.PathEscape(name), nil, &o)
}

// bundleWarningPeriod is how long before and after its expiry a bundle is reported.
const bundleWarningPeriod = 14 * 24 * time.Hour

// ExpiringBundles lists the users whose bundles expire soon, or have just expired. They do not make
// the cluster impaired.
func ExpiringBundles(v *fsm.State, now time.Time) (out []Impairment) {
	for _, user := range v.Trust.Users {
		until, verb := time.UnixMilli(user.Until), "expires"
		if until.Sub(now).Abs() > bundleWarningPeriod {
			continue
		}
		if until.Before(now) {
			verb = "expired"
		}
		out = append(out, Impairment{What: "bundle", Subject: user.Name,
			Reason: fmt.Sprintf("the bundle of %s %s at %s", user.Name, verb, until.UTC().Format(time.RFC3339)),
			Meaning: fmt.Sprintf("an admin replaces it with 'orchctl grant %s --role %s%s', or removes it with 'orchctl revoke %[1]s'",
				user.Name, user.Role, user.Projects.GrantFlags())})
	}
	return out
}

// ExposedBundles lists the valid bundles of which a revoked admin may have a copy. They do not make the cluster
// impaired.
func ExposedBundles(v *fsm.State, now time.Time) (out []Impairment) {
	for _, user := range v.Trust.Users {
		if user.ExposedTo == "" || user.Until < now.UnixMilli() {
			continue
		}
		out = append(out, Impairment{What: "exposed bundle", Subject: user.Name,
			Reason: fmt.Sprintf("%s was revoked, and may have a copy of the bundle of %s", user.ExposedTo, user.Name),
			Meaning: fmt.Sprintf("on a node, replace it with 'orchctl grant %s --role %s%s', "+
				"or remove it with 'orchctl revoke %[1]s'", user.Name, user.Role, user.Projects.GrantFlags())})
	}
	return out
}

// BundleProblems lists the bundles that an admin should replace.
func BundleProblems(v *fsm.State, now time.Time) []Impairment {
	return append(ExposedBundles(v, now), ExpiringBundles(v, now)...)
}
