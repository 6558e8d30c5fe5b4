package certificates

import (
	"crypto/x509"
	"time"

	"orch/agent/cluster/pki"
	"orch/fsm"
)

// ChainWarning implements server.ChainChecker.
func (c *Service) ChainWarning(files [][]byte) string {
	pair, err := pki.ReadPair(time.Now(), files...)
	if err != nil {
		return "" // Pair refuses these files
	}
	return pair.ChainWarning(time.Now())
}

// CheckChain implements server.ChainChecker.
func (c *Service) CheckChain(x fsm.Certificate) error { return checkStoredChain(x, time.Now()) }

func checkStoredChain(x fsm.Certificate, now time.Time) error {
	if !x.Uploaded {
		return nil
	}
	chain, err := x509.ParseCertificates(x.Pair.Chain)
	if err != nil || len(chain) == 0 {
		return nil // the nodes report that they cannot load it
	}
	return pki.CheckChain(chain, now)
}

// storedIntermediates returns the issuers in the chains of the cluster's certificates.
func storedIntermediates(v *fsm.State) (out []*x509.Certificate) {
	for _, x := range v.Certificates {
		if chain, _ := x509.ParseCertificates(x.Pair.Chain); len(chain) > 1 { // a corrupt one is reported elsewhere
			out = append(out, chain[1:]...)
		}
	}
	return out
}
