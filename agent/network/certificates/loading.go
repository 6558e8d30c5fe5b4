package certificates

import (
	"bytes"
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/proxy"
)

// pairID identifies a stored pair. The sealed key alone does not, because a renewal may keep its key.
type pairID struct {
	purpose, key string
	chain        [sha256.Size]byte
}

// loadResult is a decrypted pair, or why it cannot be decrypted.
type loadResult struct {
	pair tls.Certificate
	err  error
	at   time.Time
}

// loadedCertificates is the proxy's TLS configuration, with what it was built from. It is immutable.
type loadedCertificates struct {
	rows       []fsm.Certificate
	clusterKey []byte

	material *proxy.TLSMaterial // nil without rows
	results  map[pairID]loadResult
	failures []api.LoadFailure
}

// ProxyCertificates returns the proxy's TLS configuration for a state. It returns the same pointer
// until the certificates change. Calls must not overlap.
func (c *Service) ProxyCertificates(v *fsm.State) *proxy.TLSMaterial {
	next := &loadedCertificates{rows: v.Certificates, clusterKey: c.ClusterKey()}
	if len(next.rows) == 0 {
		c.loaded.Store(nil)
		return nil
	}

	var known map[pairID]loadResult
	if old := c.loaded.Load(); old != nil && bytes.Equal(old.clusterKey, next.clusterKey) {
		if len(old.rows) == len(next.rows) && &old.rows[0] == &next.rows[0] {
			return old.material
		}
		known = old.results
	}

	next.material = &proxy.TLSMaterial{KeyAuthorizations: map[string]string{}}
	next.results = map[pairID]loadResult{}
	for _, x := range next.rows {
		if x.Token != "" {
			next.material.KeyAuthorizations[x.Token] = x.KeyAuthorization
		}
		c.load(next, known, x)
		c.load(next, known, fsm.Certificate{Names: x.Names, Pair: x.Fallback})
	}

	c.loaded.Store(next)
	return next.material
}

// load adds the pair of x to l. It is decrypted unless it is among the known results.
func (c *Service) load(l *loadedCertificates, known map[pairID]loadResult, x fsm.Certificate) {
	if x.Pair.Key == "" {
		return
	}

	id := pairID{CertificatePurpose(x.Names), x.Pair.Key, sha256.Sum256(x.Pair.Chain)}
	result, ok := known[id]
	if !ok {
		result.at = time.Now()
		result.pair, result.err = c.decryptPair(x)
		if result.err != nil {
			c.Logger.Warn("failed to load a TLS certificate", "names", x.Names, "reason", result.err)
		}
	}
	l.results[id] = result

	if result.err != nil {
		failure := api.LoadFailure{Names: x.Names, Uploaded: x.Uploaded, Reason: result.err.Error(), Since: result.at}
		l.failures = append(l.failures, failure)
		return
	}
	l.material.Certificates = append(l.material.Certificates,
		proxy.Certificate{Names: x.Names, Uploaded: x.Uploaded, Priority: x.Priority, Certificate: result.pair})
}

// loadFailures returns the stored certificates that the proxy has not been given.
func (c *Service) loadFailures() []api.LoadFailure {
	if l := c.loaded.Load(); l != nil {
		return l.failures
	}
	return nil
}

func (c *Service) decryptPair(x fsm.Certificate) (out tls.Certificate, err error) {
	chain, err := x509.ParseCertificates(x.Pair.Chain)
	if err != nil {
		return out, fmt.Errorf("corrupt certificate: %w", err)
	}
	if len(chain) == 0 {
		return out, errors.New("the chain is empty")
	}

	key, err := c.decryptKey(CertificatePurpose(x.Names), x.Pair.Key)
	if err != nil {
		return out, err
	}
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	if !ok || !public.Equal(chain[0].PublicKey) {
		return out, errors.New("the key does not match the certificate")
	}

	out.Leaf, out.PrivateKey = chain[0], key
	for _, link := range chain {
		out.Certificate = append(out.Certificate, link.Raw)
	}
	return out, nil
}
