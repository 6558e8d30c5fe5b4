package appspec

import (
	"strings"
	"testing"
)

func TestCertificatesAreValidated(t *testing.T) {
	const host = "mail.example.com"
	for name, c := range map[string]struct {
		mounts []CertificateMount
		want   string // in the error; empty if there is none
	}{
		"with a signal":     {[]CertificateMount{{host, "/etc/tls", "SIGHUP"}}, ""},
		"a wildcard":        {[]CertificateMount{{"*.example.com", "/etc/tls", ""}}, ""},
		"inside a volume":   {[]CertificateMount{{host, "/srv/data/tls", ""}}, ""},
		"beside a volume":   {[]CertificateMount{{host, "/srv/dat", ""}}, ""},
		"no host":           {[]CertificateMount{{"", "/etc/tls", ""}}, "certificates[0].host"},
		"an address":        {[]CertificateMount{{"192.0.2.1", "/etc/tls", ""}}, "certificates[0].host"},
		"no target":         {[]CertificateMount{{host, "", ""}}, "certificates[0].target"},
		"a relative target": {[]CertificateMount{{host, "tls", ""}}, "certificates[0].target"},
		"at a volume":       {[]CertificateMount{{host, "/srv/data", ""}}, "a directory of its own"},
		"above a volume":    {[]CertificateMount{{host, "/srv", ""}}, "a directory of its own"},
		"one target twice":  {[]CertificateMount{{host, "/tls", ""}, {"b.example", "/tls", ""}}, "certificates[1].target"},
		"a fatal signal":    {[]CertificateMount{{host, "/etc/tls", "SIGKILL"}}, "one of SIGHUP"},
		"a command":         {[]CertificateMount{{host, "/etc/tls", "postfix reload"}}, "certificates[0].reload"},
	} {
		spec := Spec{Name: "mail", Image: "mail", Volumes: []Volume{{Name: "data", Target: "/srv/data"}},
			Certificates: c.mounts}

		err := spec.WithDefaults().Validate()
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: error = %v, want %q", name, err, c.want)
		}
	}
}
