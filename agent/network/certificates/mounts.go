package certificates

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// PEM decrypts a result of fsm.State.MountedCertificate, and returns the content of a container's two files.
func (c *Service) PEM(x fsm.Certificate) (chain, key []byte, err error) {
	pair, err := c.decryptPair(x)
	if err != nil {
		return nil, nil, err
	}

	der, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		return nil, nil, err
	}

	for _, link := range pair.Certificate {
		chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: link})...)
	}
	return chain, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// mountImpairments reports the running services whose certificate has been removed or is withheld, and is not about
// to be replaced.
func mountImpairments(v *fsm.State, now time.Time) (out []api.Impairment) {
	for _, sv := range v.Services {
		if len(sv.Spec.Certificates) == 0 || sv.Removing || len(v.Rows(sv.Name)) == 0 || v.AwaitsDependency(sv) {
			continue
		}

		for _, host := range sv.Spec.CertificateHosts() {
			if _, found := v.MountedCertificate(sv.Spec.Project, host, now.UnixMilli()); found {
				continue
			}
			out = append(out, api.Impairment{
				What: "service", Subject: sv.Name,
				Reason: fmt.Sprintf("there is no certificate for %s that %s can get", host, sv.Name),
				Meaning: "its containers keep their present files, and no new one starts; " +
					cmp.Or(v.CertificateObstacle(sv.Spec.Project, host), "one is being ordered"),
			})
			break
		}
	}
	return out
}
