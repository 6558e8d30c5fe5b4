package auth

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"orch/agent/pki"
	"orch/fsm"
)

// Run keeps the keys in sync with the state, renews the certificate and closes revoked connections,
// until ctx is done. It passes new gossip keys to setGossip.
func (t *Manager) Run(ctx context.Context, changes func() (<-chan struct{}, func()), setGossip func([][]byte) error) error {
	changed, end := changes()
	defer end()
	due := time.NewTimer(0)
	defer due.Stop()
	for {
		before := t.live.Get()
		t.closeRevokedConns()
		t.syncKeys(time.Now(), setGossip)
		if t.live.Get() != before { // a CA may have been dropped
			t.closeRevokedConns()
		}
		due.Reset(t.nextCheckIn(time.Now()))
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-due.C:
		}
	}
}

// closeRevokedConns closes the connections that would be rejected now.
func (t *Manager) closeRevokedConns() {
	for _, peer := range t.conns.Recheck(t.CheckRevoked) {
		t.log.Info("closed connections: the peer was revoked, or its certificate has expired or its CA was dropped", "peer", peer.String())
	}
}

const (
	// recheckInterval is the longest time between two checks for expired certificates. A change of
	// the state is checked immediately.
	recheckInterval = time.Hour
	// retryInterval is the wait after a failed sync.
	retryInterval = 5 * time.Second
)

func (t *Manager) nextCheckIn(now time.Time) time.Duration {
	c := t.live.Get()
	if c == nil {
		return recheckInterval
	}
	wait := min(pki.NextRenewalDelay(c.Cert, t.jitter, now), recheckInterval)
	if _, _, syncErr := t.SyncStatus(); syncErr != nil {
		wait = min(wait, retryInterval)
	}
	return max(wait, time.Second)
}

// syncKeys brings the certificate and the gossip keys in line with the state.
func (t *Manager) syncKeys(now time.Time, setGossip func([][]byte) error) {
	v := t.state()
	if c := t.live.Get(); c == nil || len(v.Trust.Authorities) == 0 || isOutdatedState(v, c) {
		return
	}
	err := t.syncCertificate(v, now)
	if err == nil {
		err = t.syncGossipKeys(v, setGossip)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		t.syncedIndex = v.Trust.Index
	}
	switch {
	case err != nil && t.syncErr == nil:
		t.failingSince = now
		t.log.Error("failed to update this node's keys", "reason", err)
	case err == nil && t.syncErr != nil:
		t.log.Info("this node's keys are up to date again")
	}
	t.syncErr = err
}

// isOutdatedState reports whether a state predates the CA of this node's certificate, as happens
// when the log is replayed without a saved view. With the keys of that state the node would be
// locked out and could never catch up.
func isOutdatedState(v *fsm.State, c *pki.Credentials) bool {
	issuer := c.Issuer()
	if issuer == v.Trust.Signer {
		return false
	}
	if _, ok := v.Trust.Authority(issuer); ok {
		return v.Trust.Authorities[0].Digest != issuer // the older CA comes first
	}
	cas, err := Authorities(v)
	own := slices.IndexFunc(c.CAs, func(ca *x509.Certificate) bool { return c.Cert.CheckSignatureFrom(ca) == nil })
	return err == nil && own >= 0 && c.CAs[own].NotBefore.After(cas[len(cas)-1].NotBefore)
}

// syncCertificate makes this node trust the CAs in the state and use a certificate from the signing
// one. The certificate is renewed after two thirds of its lifetime.
func (t *Manager) syncCertificate(v *fsm.State, now time.Time) error {
	c := t.live.Get()
	cas, err := Authorities(v)
	if err != nil {
		return err
	}
	same := slices.EqualFunc(cas, c.CAs, (*x509.Certificate).Equal)
	ours := c.Issuer() == v.Trust.Signer && !pki.RenewalDue(c.Cert, t.jitter, now)
	if same && ours && !t.unsaved {
		return nil
	}
	next := pki.Credentials{Cluster: c.Cluster, Key: c.Key, Cert: c.Cert, CAs: cas}
	if self, ok := v.Node(t.id); !ours && ok && self.Status != fsm.NodeLeft {
		if next.Cert, err = t.Sign(v, pki.Identity{Cluster: c.Cluster, Node: t.id}, c.Key.Public(), pki.NodeCertLifetime); err != nil {
			return fmt.Errorf("renew the certificate: %w", err)
		}
	}
	done, err := next.Complete()
	if err != nil {
		return err
	}
	t.live.Set(done) // before saving, so that a full disk does not keep a dropped CA trusted
	if !ours {
		t.log.Info("certificate renewed", "until", done.Cert.NotAfter)
	}
	err = t.dir.SaveCredentials(done)
	t.unsaved = err != nil
	return err
}

func (t *Manager) syncGossipKeys(v *fsm.State, setGossip func([][]byte) error) error {
	keys, err := t.UnsealGossipKeys(v)
	if err != nil || len(keys) == 0 || slices.EqualFunc(keys, t.GossipKeys(), slices.Equal[[]byte]) {
		return err
	}
	if err := t.dir.SaveGossipKeys(keys); err != nil {
		return err
	}
	if err := setGossip(keys); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.gossip = keys
	return nil
}
