package agent

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"orch/agent/pki"
	"orch/fsm"
)

// follow keeps the keys in step with the table and renews the certificate, and cuts off
// whoever the table shuts out. setGossip is told of new gossip keys.
func (t *trust) follow(ctx context.Context, changes func() (<-chan struct{}, func()), setGossip func([][]byte) error) error {
	poke, end := changes()
	defer end()
	due := time.NewTimer(0)
	defer due.Stop()
	for {
		before := t.live.Get()
		t.cut()
		t.keepUp(time.Now(), setGossip)
		if t.live.Get() != before { // a CA may have gone
			t.cut()
		}
		due.Reset(t.wait(time.Now()))
		select {
		case <-ctx.Done():
			return nil
		case <-poke:
		case <-due.C:
		}
	}
}

// cut closes the connections of those who would not be let in now.
func (t *trust) cut() {
	for _, who := range t.conns.Recheck(t.check) {
		t.log.Info("connections cut: the table shuts them out, or their certificate has ended or is of a CA that is gone", "peer", who.String())
	}
}

const (
	// lookAgain is the longest time between two looks at certificates that may have
	// ended; a change of the table is looked at at once.
	lookAgain = time.Hour
	// tryAgain is the time until what failed is tried again.
	tryAgain = 5 * time.Second
)

func (t *trust) wait(now time.Time) time.Duration {
	c := t.live.Get()
	if c == nil {
		return lookAgain
	}
	wait := min(pki.Next(c.Cert, t.chance, now), lookAgain)
	if _, _, trouble := t.state(); trouble != nil {
		wait = min(wait, tryAgain)
	}
	return max(wait, time.Second)
}

// keepUp follows the table once.
func (t *trust) keepUp(now time.Time, setGossip func([][]byte) error) {
	v := t.table()
	if c := t.live.Get(); c == nil || len(v.Trust.Authorities) == 0 || outdated(v, c) {
		return
	}
	err := t.keepCertificate(v, now)
	if err == nil {
		err = t.keepGossip(v, setGossip)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		t.followed = v.Trust.Index
	}
	switch {
	case err != nil && t.trouble == nil:
		t.since = now
		t.log.Error("keys of this node are not up to date", "reason", err)
	case err == nil && t.trouble != nil:
		t.log.Info("keys of this node are up to date again")
	}
	t.trouble = err
}

// outdated says that a table is from before the CA of this node's certificate began to sign, as when
// the log is read again and the last view is lost. With the keys of that table the node would be shut
// out, and so could never catch up.
func outdated(v *fsm.State, c *pki.Credentials) bool {
	issuer := c.Issuer()
	if issuer == v.Trust.Signer {
		return false
	}
	if _, ok := v.Trust.Authority(issuer); ok {
		return v.Trust.Authorities[0].Digest != issuer // the older one is the first
	}
	cas, err := authorities(v)
	own := slices.IndexFunc(c.CAs, func(ca *x509.Certificate) bool { return c.Cert.CheckSignatureFrom(ca) == nil })
	return err == nil && own >= 0 && c.CAs[own].NotBefore.After(cas[len(cas)-1].NotBefore)
}

// keepCertificate has this node trust the CAs of the table and show a certificate of the
// one that signs, made anew after two thirds of its life.
func (t *trust) keepCertificate(v *fsm.State, now time.Time) error {
	c := t.live.Get()
	cas, err := authorities(v)
	if err != nil {
		return err
	}
	same := slices.EqualFunc(cas, c.CAs, (*x509.Certificate).Equal)
	ours := c.Issuer() == v.Trust.Signer && !pki.Due(c.Cert, t.chance, now)
	if same && ours && !t.unsaved {
		return nil
	}
	next := pki.Credentials{Cluster: c.Cluster, Key: c.Key, Cert: c.Cert, CAs: cas}
	if self, ok := v.Node(t.id); !ours && ok && self.Status != fsm.NodeLeft {
		if next.Cert, err = t.sign(v, pki.Identity{Cluster: c.Cluster, Node: t.id}, c.Key.Public(), pki.LifeNode); err != nil {
			return fmt.Errorf("renew the certificate: %w", err)
		}
	}
	done, err := next.Complete()
	if err != nil {
		return err
	}
	t.live.Set(done) // first: a CA that is gone is so with a full disk too
	if !ours {
		t.log.Info("certificate renewed", "until", done.Cert.NotAfter)
	}
	err = t.folder.saveCredentials(done)
	t.unsaved = err != nil
	return err
}

func (t *trust) keepGossip(v *fsm.State, setGossip func([][]byte) error) error {
	keys, err := t.openGossip(v)
	if err != nil || len(keys) == 0 || slices.EqualFunc(keys, t.gossipKeys(), slices.Equal[[]byte]) {
		return err
	}
	if err := t.folder.saveGossipKeys(keys); err != nil {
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
