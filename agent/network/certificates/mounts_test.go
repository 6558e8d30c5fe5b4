package certificates

import (
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestContainerGetsAMatchingPair(t *testing.T) {
	c, _ := newTestCertificateService()
	put := ownCertificate(t, c, "mail.example")

	chain, key, err := c.PEM(fsm.Certificate{Names: put.Names, Pair: put.Pair})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tls.X509KeyPair(chain, key); err != nil {
		t.Errorf("the files are no pair: %v", err)
	}
}

func TestStatusNamesAServiceThatRunsOutOfCertificates(t *testing.T) {
	now := time.Now()
	upload := func(name string, daysLeft int) fsm.Certificate {
		pair := fsm.KeyPair{Key: "k", From: now.AddDate(-1, 0, 0).UnixMilli(), Until: now.AddDate(0, 0, daysLeft).UnixMilli()}
		return fsm.Certificate{Names: []string{name}, Uploaded: true, Pair: pair}
	}
	wildcard := upload("*.example", 300)

	for name, c := range map[string]struct {
		stored []fsm.Certificate
		want   string
	}{
		"its own is valid":   {[]fsm.Certificate{wildcard, upload("mail.example", 300)}, ""},
		"its own expires":    {[]fsm.Certificate{wildcard, upload("mail.example", 3)}, "that expires at"},
		"only a withheld":    {[]fsm.Certificate{wildcard}, "mail can get no certificate for mail.example"},
		"it has been erased": {nil, "mail can get no certificate for mail.example"},
	} {
		spec := appspec.Spec{Name: "mail", Project: "mail", Certificates: []appspec.CertificateMount{{Host: "mail.example"}}}
		v := &fsm.State{
			Level: fsm.NewestLevel, Certificates: c.stored,
			Services:   []fsm.Service{{Name: "mail", Spec: spec, Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: spec}}}},
			Containers: []fsm.Container{{Service: "mail", Number: 1, Build: 1}},
			Trust:      fsm.Trust{Users: []fsm.User{{Name: "ci", Projects: "mail"}}},
		}

		var got string
		for _, i := range mountImpairments(v, now) {
			got += i.Reason
		}
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: impairment = %q, want %q", name, got, c.want)
		}
	}
}
