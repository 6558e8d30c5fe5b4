package cluster

import (
	"context"
	"fmt"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/auth"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

// Keyring implements the operations that use the cluster's keys: granting and revoking access,
// sealing secrets and rotating keys.
type Keyring struct {
	self     string
	identity *datadir.IdentityStore
	views    *Views
	peers    *Peers
	proposer *Proposer
	auth     *auth.Manager
	clock    *Clock
}

// Grant gives a user a role and issues a certificate for the user's key.
func (k *Keyring) Grant(ctx context.Context, g api.GrantRequest, by string) (api.Granted, error) {
	if !pki.ValidName(g.Name) {
		return api.Granted{}, fmt.Errorf("%w: name %q: use 1 to 63 lower-case letters, digits, dots, dashes and underscores",
			api.ErrBadRequest, g.Name)
	}

	public, key, err := pki.ParseCSR(g.Request)
	if err != nil {
		return api.Granted{}, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}

	ttl := time.Duration(g.TTLMS) * time.Millisecond // the API has checked the range
	until := time.Now().Add(ttl)
	user := fsm.User{Name: g.Name, Role: g.Role, Key: key, Until: until.UnixMilli(), By: by, Projects: g.Projects}
	if _, err := k.proposer.Propose(ctx, fsm.Grant{User: user}); err != nil {
		return api.Granted{}, err
	}

	k.proposer.waitForAllNodes(ctx, func(v *fsm.State) bool { x, ok := v.Trust.User(user.Name); return ok && x.Key == key })
	v := k.views.View()
	cert, err := k.auth.Sign(v, pki.Identity{Cluster: k.identity.ClusterID(), User: g.Name}, public, ttl)
	if err != nil {
		return api.Granted{}, err
	}

	cas, err := auth.Authorities(v)
	if err != nil {
		return api.Granted{}, err
	}

	out := api.Granted{
		ClusterID: k.identity.ClusterID(), Name: g.Name, Role: g.Role, Certificate: pki.EncodeCerts(cert),
		Authorities: pki.EncodeCerts(cas...), Until: cert.NotAfter,
	}
	for _, o := range v.Nodes {
		if o.Status != fsm.NodeLeft {
			out.Addrs = append(out.Addrs, o.APIAddr)
		}
	}

	return out, nil
}

// Revoke removes a user's access, and waits briefly until all nodes enforce that. From
// fsm.SafeDefaultsLevel on, it also replaces the join token if the user could read that.
func (k *Keyring) Revoke(ctx context.Context, name, by string) error {
	c := fsm.Revoke{Name: name, By: by}
	if v := k.views.View(); v.AtLevel() >= fsm.SafeDefaultsLevel {
		token, err := auth.NewJoinToken(v.Trust.Signer, k.auth.ClusterKey(), 0, 0)
		if err != nil {
			return err
		}
		c.Token = &token
	}

	if _, err := k.proposer.Propose(ctx, c); err != nil {
		return err
	}
	k.proposer.waitForAllNodes(ctx, func(v *fsm.State) bool { _, ok := v.Trust.User(name); return !ok })
	return nil
}
