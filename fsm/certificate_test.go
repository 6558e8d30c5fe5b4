package fsm

import (
	"errors"
	"testing"
)

// An upload replaces an ACME certificate, only a pending order can end, and a wildcard covers one
// label.
func TestCertificateLifecycle(t *testing.T) {
	s := twoNodeCluster(t)
	s.Level = certificatePriorityLevel - 1
	uploaded := KeyPair{Chain: []byte("mine"), Key: "k1", Issuer: "Own CA", From: 1, Until: 9}
	issued := KeyPair{Chain: []byte("made"), Key: "k2", Issuer: "Test CA", From: 1, Until: 9}
	refuse := func(c Command, want error) {
		t.Helper()
		if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, c); !errors.Is(err, want) {
			t.Errorf("%+v: %v, want %v", c, err, want)
		}
	}
	refuse(EndOrder{Name: "a.example", Pair: issued}, ErrStale)
	refuse(RequestCertificate{Name: "*.example"}, ErrOutOfRange)
	refuse(PutCertificate{Names: []string{"b.example", "a.example"}, Pair: uploaded}, ErrOutOfRange)
	refuse(PutCertificate{Names: []string{"a.example"}}, ErrOutOfRange)
	refuse(SetACME{ACME: ACME{Directory: "https://acme.example"}}, ErrOutOfRange)

	s = mustApply(t, s, BeginOrder{Name: "a.example", Tries: 1, Token: "t", KeyAuthorization: "t.x"})
	s = mustApply(t, s, EndOrder{Name: "a.example", RetryAt: 60, Reason: "refused"})
	if c, _ := s.Certificate("a.example"); c.Token != "" || c.RetryAt != 60 || c.Reason != "refused" || c.Tries != 1 {
		t.Errorf("certificate = %+v, want the failure recorded", c)
	}
	s = mustApply(t, s, RequestCertificate{Name: "a.example", By: "alice"})
	if c, _ := s.Certificate("a.example"); c.Due() != 0 || !c.Requested || c.Tries != 1 {
		t.Errorf("certificate = %+v, want it requested and due now", c)
	}
	s = mustApply(t, s, BeginOrder{Name: "a.example", Tries: 2, Token: "t", KeyAuthorization: "t.x"})
	s = mustApply(t, s, EndOrder{Name: "a.example", Pair: issued})
	if c, _ := s.Certificate("a.example"); !c.Pair.equal(issued) || c.Tries != 0 || c.Reason != "" {
		t.Errorf("certificate = %+v, want the issued pair and no failures", c)
	}
	s = mustApply(t, s, PutCertificate{Names: []string{"a.example"}, Pair: uploaded})
	refuse(BeginOrder{Name: "a.example", Tries: 1}, ErrStale)
	refuse(EndOrder{Name: "a.example", Pair: issued}, ErrStale)
	refuse(RequestCertificate{Name: "a.example"}, ErrExists)
	s = mustApply(t, s, RemoveCertificate{Names: []string{"a.example"}})
	if len(s.Certificates) != 0 {
		t.Errorf("certificates = %+v, want none", s.Certificates)
	}

	c := Certificate{Names: []string{"*.shop.example", "shop.example"}}
	for host, want := range map[string]bool{"shop.example": true, "a.shop.example": true, "a.b.shop.example": false, "example": false, "": false} {
		if c.Covers(host) != want {
			t.Errorf("%s covers %q: %v", c.Names, host, !want)
		}
	}
}
