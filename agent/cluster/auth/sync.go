package auth

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

// Run keeps the keys in sync with the state, renews the certificate and closes revoked connections,
// until ctx is done. It passes new gossip keys to setGossip.
func (m *Manager) Run(ctx context.Context, subscribe func() (<-chan struct{}, func()), setGossip func([][]byte) error) error {
	changed, unsubscribe := subscribe()
	defer unsubscribe()

	due := time.NewTimer(0)
	defer due.Stop()

	var closePublic <-chan time.Time
	for {
		if m.state().PublicAPI.Enabled {
			m.wasPublic.Store(true)
			closePublic = nil
		} else if m.wasPublic.Load() && closePublic == nil {
			closePublic = time.After(publicCloseDelay)
		}

		before := m.live.Get()
		m.closeRevokedConns()
		m.syncKeys(time.Now(), setGossip)

		if m.live.Get() != before { // a CA may have been dropped
			m.closeRevokedConns()
		}

		due.Reset(m.nextCheckIn(time.Now()))
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-due.C:
		case <-closePublic:
			m.wasPublic.Store(false)
		}
	}
}

// closeRevokedConns closes the connections that would be rejected now.
func (m *Manager) closeRevokedConns() {
	for _, peer := range m.conns.Recheck(m.CheckRevoked) {
		m.log.Info("closed connections: the peer was revoked, or its certificate has expired or its CA was dropped", "peer", peer.String())
	}
}

// CloseConnsOf closes the connections of the peers with these keys. It is for a process that has handed over, and
// whose state no longer changes.
func (m *Manager) CloseConnsOf(keys []string) {
	m.conns.Recheck(func(peer pki.Identity) error {
		if slices.Contains(keys, peer.Key) {
			return api.ErrRemoved
		}
		return nil
	})
}

const (
	// recheckInterval is the longest time between two checks for expired certificates. A change of
	// the state is checked immediately.
	recheckInterval = time.Hour
	// retryInterval is the wait after a failed sync.
	retryInterval = 5 * time.Second
)

func (m *Manager) nextCheckIn(now time.Time) time.Duration {
	c := m.live.Get()
	if c == nil {
		return recheckInterval
	}
	wait := min(pki.NextRenewalDelay(c.Cert, m.jitter, now), recheckInterval)
	if _, _, syncErr := m.SyncStatus(); syncErr != nil {
		wait = min(wait, retryInterval)
	}
	return max(wait, time.Second)
}

// syncKeys brings the certificate and the gossip keys in line with the state.
func (m *Manager) syncKeys(now time.Time, setGossip func([][]byte) error) {
	v := m.state()
	if c := m.live.Get(); c == nil || len(v.Trust.Authorities) == 0 || isOutdatedState(v, c) {
		return
	}

	err := m.syncCertificate(v, now)
	if err == nil {
		err = m.syncGossipKeys(v, setGossip)
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if err == nil {
		m.syncedIndex = v.Trust.Index
	}
	switch {
	case err != nil && m.syncErr == nil:
		m.failingSince = now
		m.log.Error("failed to update this node's keys", "reason", err)
	case err == nil && m.syncErr != nil:
		m.log.Info("this node's keys are up to date again")
	}

	m.syncErr = err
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
func (m *Manager) syncCertificate(v *fsm.State, now time.Time) error {
	c := m.live.Get()
	cas, err := Authorities(v)
	if err != nil {
		return err
	}

	sameCAs := slices.EqualFunc(cas, c.CAs, (*x509.Certificate).Equal)
	certCurrent := c.Issuer() == v.Trust.Signer && !pki.RenewalDue(c.Cert, m.jitter, now)
	if sameCAs && certCurrent && !m.unsaved {
		return nil
	}

	next := pki.Credentials{Cluster: c.Cluster, Key: c.Key, Cert: c.Cert, CAs: cas}
	if self, ok := v.Node(m.id); !certCurrent && ok && self.Status != fsm.NodeLeft {
		if next.Cert, err = m.Sign(v, pki.Identity{Cluster: c.Cluster, Node: m.id}, c.Key.Public(), pki.NodeCertLifetime); err != nil {
			return fmt.Errorf("renew the certificate: %w", err)
		}
	}

	complete, err := next.Complete()
	if err != nil {
		return err
	}

	m.live.Set(complete) // before saving, so that a full disk does not keep a dropped CA trusted
	if !certCurrent {
		m.log.Info("certificate renewed", "until", complete.Cert.NotAfter)
	}

	err = m.dir.SaveCredentials(complete)
	m.unsaved = err != nil
	return err
}

func (m *Manager) syncGossipKeys(v *fsm.State, setGossip func([][]byte) error) error {
	keys, err := m.UnsealGossipKeys(v)
	if err != nil || len(keys) == 0 || slices.EqualFunc(keys, m.GossipKeys(), slices.Equal[[]byte]) {
		return err
	}
	if err := m.dir.SaveGossipKeys(keys); err != nil {
		return err
	}
	if err := setGossip(keys); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.gossip = keys
	return nil
}
