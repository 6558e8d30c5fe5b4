package certificates

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"orch/agent/api"
)

// Reporter reports what the proxy of this node serves over TLS.
type Reporter struct {
	Service  *Service
	Listener *Listener
}

// Report returns the part of the node's report that concerns TLS.
func (r Reporter) Report() *api.TLSReport {
	p := r.Listener.Proxy
	report := &api.TLSReport{Index: p.TableIndex(), Open: p.ServesTLS()}
	report.Failures = r.Service.loadFailures() // after the index, so that they are at least as new

	if failures := r.Listener.Impairments(); len(failures) > 0 {
		report.PortError = failures[0].Reason
	}
	report.Off = !report.Open && r.Listener.Addr == ""

	if leaf := p.ServedCertificateFile(); leaf != nil {
		report.File = &api.FileCertificate{
			Names: leaf.DNSNames, Issuer: cmp.Or(leaf.Issuer.CommonName, leaf.Issuer.String()), Until: leaf.NotAfter,
		}
		if len(leaf.DNSNames) == 0 {
			for _, ip := range leaf.IPAddresses {
				report.File.Names = append(report.File.Names, ip.String())
			}
		}
	}

	return report
}

// Impairments returns the problems with TLS that only this node can observe.
func (r Reporter) Impairments() []api.Impairment {
	out, report := r.Listener.Impairments(), r.Report()
	if report.Off {
		return out
	}

	for _, f := range report.Failures {
		names := strings.Join(f.Names, ", ")
		out = append(out, api.Impairment{
			What: "https", Subject: names + "/load", Since: f.Since,
			Reason: fmt.Sprintf("the certificate for %s cannot be loaded: %s", names, f.Reason),
			Meaning: "this node does not serve it; check that its cluster.key equals that of the other nodes, " +
				"or replace the certificate with 'orchctl cert put' or 'orchctl cert order'",
		})
	}

	if f := report.File; f != nil && !time.Now().Before(f.Until) {
		out = append(out, api.Impairment{
			What: "https", Subject: "--tls-cert", Since: f.Until,
			Reason: fmt.Sprintf("the certificate of --tls-cert for %s expired at %s",
				strings.Join(f.Names, ", "), f.Until.Local().Format(time.DateTime)),
			Meaning: "clients reject it; replace the files of --tls-cert and --tls-key with a matching pair",
		})
	}

	return out
}
