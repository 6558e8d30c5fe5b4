package cluster

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/auth"
	"orch/agent/cluster/pki"
	"orch/agent/control"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

// RotationProgress returns the input for planning key rotation. It queries the nodes only while a
// rotation is in progress.
func (k *Keyring) RotationProgress(ctx context.Context) control.Keys {
	v := k.views.Store.View()
	progress := control.Keys{Now: k.clock.Now(), TrustIndexes: map[string]uint64{}, NewKey: k.NewGossipKey}
	if len(v.Trust.Authorities) < 2 && len(v.Trust.Gossip) < 2 {
		return progress
	}
	ctx, cancel := k.peers.WithTimeout(ctx, reportTimeout)
	defer cancel()
	for id, r := range k.peers.FetchReports(ctx, v) {
		progress.TrustIndexes[id] = r.TrustIndex
	}
	return progress
}

// NewGossipKey creates a sealed gossip key.
func (k *Keyring) NewGossipKey() (fsm.GossipKey, error) {
	return auth.NewGossipKey(k.auth.ClusterKey())
}

// RotateCA adds a new CA, and the leader completes the rotation. If key is set, it also reissues
// the caller's certificate.
func (k *Keyring) RotateCA(ctx context.Context, by string, key crypto.PublicKey) (api.Rotated, error) {
	v := k.views.View()
	if k.identity.ClusterID() == "" {
		return api.Rotated{}, fmt.Errorf("%w: run 'orchctl init', or 'orchctl join'", api.ErrNotMember)
	}

	a, err := auth.NewAuthority(k.identity.ClusterID(), k.auth.ClusterKey())
	if err != nil {
		return api.Rotated{}, err
	}

	_, err = k.proposer.Propose(ctx, fsm.AddAuthority{Seen: v.Trust.Index, Authority: a, By: by})
	if err != nil && !errors.Is(err, fsm.ErrExists) {
		return api.Rotated{}, err
	}

	out := api.Rotated{Begun: err == nil}
	if key == nil {
		return out, nil
	}

	out.Certificate, out.Authorities, err = k.reissueCertificate(ctx, by, key)
	return out, err
}

// reissueCertificate issues a user a certificate from the newest CA, with the same key and expiry.
// It first waits until the reachable nodes trust that CA.
func (k *Keyring) reissueCertificate(ctx context.Context, name string, key crypto.PublicKey) (cert, cas []byte, err error) {
	if err := k.peers.WaitCaughtUp(ctx); err != nil {
		return nil, nil, fmt.Errorf("%w: run the command again", err)
	}

	v := k.views.Committed()
	peer := pki.Identity{Cluster: k.identity.ClusterID(), User: name}
	if peer.Key, err = pki.KeyDigest(key); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}

	user, ok := v.Trust.User(name)
	if !ok || user.Key != peer.Key { // revoked since the request arrived
		return nil, nil, k.auth.CheckRevoked(peer)
	}

	k.waitForKeyRollout(ctx, v.Trust.Index)
	issued, err := k.auth.Sign(v, peer, key, time.Until(time.UnixMilli(user.Until)))
	if err != nil {
		return nil, nil, err
	}

	trusted, err := auth.Authorities(v)
	if err != nil {
		return nil, nil, err
	}

	return pki.EncodeCerts(issued), pki.EncodeCerts(trusted...), nil
}

// waitForKeyRollout waits, for at most propagationTimeout, until every reachable node uses the keys
// of a Trust.Index.
func (k *Keyring) waitForKeyRollout(ctx context.Context, index uint64) {
	ctx, cancel := k.peers.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	for {
		behind := false
		for _, synced := range k.RotationProgress(ctx).TrustIndexes {
			behind = behind || synced < index
		}
		if !behind {
			return
		}
		if !backoff.Sleep(ctx, pollInterval) {
			return
		}
	}
}

// RotateGossip adds a new gossip key, and the leader completes the rotation.
func (k *Keyring) RotateGossip(ctx context.Context, by string) error {
	t := k.views.View().Trust
	switch {
	case k.identity.ClusterID() == "" || len(t.Gossip) == 0:
		return fmt.Errorf("%w: run 'orchctl init', or 'orchctl join'", api.ErrNotMember)
	case len(t.Gossip) > 1:
		return fmt.Errorf("%w: a gossip key rotation is in progress: 'orchctl trust' shows what it is waiting for", fsm.ErrExists)
	}
	fresh, err := auth.NewGossipKey(k.auth.ClusterKey())
	if err != nil {
		return err
	}
	_, err = k.proposer.Propose(ctx, fsm.SetGossipKeys{
		Seen: t.Index, Keys: []fsm.GossipKey{t.Gossip[0], fresh}, Reason: "a new gossip key was added", By: by,
	})
	return err
}

// Trust describes the cluster's CAs, keys, users and revocations.
func (k *Keyring) Trust(ctx context.Context) (api.Trust, error) {
	c := k.auth.Credentials()
	if c == nil {
		return api.Trust{}, fmt.Errorf("%w: run 'orchctl init', or 'orchctl join'", api.ErrNotMember)
	}

	t := k.views.View().Trust
	at := func(ms int64) time.Time { return time.UnixMilli(ms).UTC() }
	out := api.Trust{
		Node:  api.CertInfo{Node: k.self, CA: c.Issuer(), Until: c.Cert.NotAfter, Renew: k.auth.RenewAt(c.Cert)},
		Token: api.TokenInfo{Expires: at(t.Token.Expires), Uses: t.Token.Uses}, Authorities: []api.AuthorityInfo{},
		Gossip: []api.KeyInfo{}, Users: []api.UserInfo{}, Revoked: []api.RevokedInfo{},
	}

	cas, err := auth.Authorities(k.views.View())
	if err != nil {
		return out, err
	}

	for i, a := range t.Authorities {
		out.Authorities = append(out.Authorities, api.AuthorityInfo{
			Digest: a.Digest, Signs: a.Digest == t.Signer, Since: at(a.Since), Until: cas[i].NotAfter,
		})
	}

	for _, g := range t.Gossip {
		out.Gossip = append(out.Gossip, api.KeyInfo{ID: g.ID, Since: at(g.Since)})
	}

	for _, p := range t.Users {
		out.Users = append(out.Users, api.UserInfo{
			Name: p.Name, Role: p.Role, Until: at(p.Until), By: p.By, Projects: p.Projects, ExposedTo: p.ExposedTo,
		})
	}

	for _, r := range t.Revoked {
		out.Revoked = append(out.Revoked, api.RevokedInfo{Node: r.Node, Since: at(r.At())})
	}

	_, out.Pending, err = k.RotationProgress(ctx).Plan(k.views.Store.View())
	return out, err
}
