package certificates

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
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

// mountImpairments reports the running services that lack a certificate, or soon will.
func mountImpairments(v *fsm.State, now time.Time) (out []api.Impairment) {
	for _, sv := range v.Services {
		if awaitsUpdateToReload(v, sv) {
			out = append(out, api.Impairment{What: "service", Subject: sv.Name,
				Reason:  sv.Name + " has a new certificate, but is not restarted for it until its update has finished",
				Meaning: "it serves the old one, which will expire; correct the update, or run 'orchctl rollback " + sv.Name + "'"})
			continue
		}
		if len(sv.Spec.Certificates) == 0 || sv.Removing || len(v.Rows(sv.Name)) == 0 || v.AwaitsDependency(sv) {
			continue
		}

		for _, host := range sv.Spec.CertificateHosts() {
			if reason, meaning := mountProblem(v, sv.Spec.Project, host, now); reason != "" {
				out = append(out, api.Impairment{What: "service", Subject: sv.Name, Reason: sv.Name + reason,
					Meaning: meaning})
				break
			}
		}
	}
	return out
}

// awaitsUpdateToReload reports whether a container of an earlier build lacks the restart for its new certificate.
func awaitsUpdateToReload(v *fsm.State, sv fsm.Service) bool {
	return slices.ContainsFunc(v.Rows(sv.Name), func(row fsm.Container) bool {
		return row.CertificateChanged && row.Desired == fsm.Running && row.Build != sv.Newest().Build
	})
}

// mountProblem returns a reason that follows the name of a service, or "". It leaves an expiry to Impairments, unless
// that would count a withheld certificate as the replacement.
func mountProblem(v *fsm.State, project, host string, now time.Time) (reason, meaning string) {
	c, found := v.MountedCertificate(project, host, now.UnixMilli())
	if !found {
		return " can get no certificate for " + host, "its containers keep their files, and no new one starts; " +
			cmp.Or(v.CertificateObstacle(project, host), "one is being ordered")
	}

	if obstacle := v.WithheldKeyObstacle(project, host); obstacle != "" && now.UnixMilli() > c.Pair.ExpiringAt() {
		return fmt.Sprintf(" has a certificate for %s that %s", host, describeExpiry(c.Pair, now)), obstacle
	}
	return "", ""
}
