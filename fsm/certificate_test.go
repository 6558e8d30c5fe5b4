package fsm

import (
	"errors"
	"slices"
	"testing"

	"orch/fsm/appspec"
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

func TestLatestUploadIsPreferredFromLevel12(t *testing.T) {
	s := twoNodeCluster(t)
	s.Level = certificatePriorityLevel - 1
	put := func(key string, until int64, names ...string) {
		s = mustApply(t, s, PutCertificate{Names: names, Pair: KeyPair{Chain: []byte(key), Key: key, Until: until}})
	}
	expect := func(when string, now int64, want string) {
		t.Helper()
		if c, _ := s.PreferredCertificate("a.example", now); c.Pair.Key != want {
			t.Errorf("%s: preferred = %q, want %q", when, c.Pair.Key, want)
		}
	}
	put("old", 365, "a.example", "b.example")
	put("new", 90, "a.example", "b.example", "c.example")
	expect("before the upgrade", 1, "old")
	s = mustApply(t, s, SetLevel{Level: certificatePriorityLevel, Seen: s.Applied})
	expect("after the upgrade", 1, "old")
	put("new again", 90, "a.example", "b.example", "c.example")
	expect("after another put", 1, "new again")
	expect("after the newer one expired", 90, "old")
}

func TestRepeatedUploadIsPreferredFromLevel23(t *testing.T) {
	first := PutCertificate{Names: []string{"a.example"}, Pair: KeyPair{Chain: []byte("1"), Key: "first", Until: 90}}
	second := PutCertificate{Names: []string{"a.example", "b.example"},
		Pair: KeyPair{Chain: []byte("2"), Key: "second", Until: 90}}
	for level, want := range map[int]string{SafeDefaultsLevel - 1: "second", SafeDefaultsLevel: "first"} {
		s := twoNodeCluster(t)
		s.Level = level
		for _, put := range []PutCertificate{first, second, first} {
			s = mustApply(t, s, put)
		}
		if c, _ := s.PreferredCertificate("a.example", 1); c.Pair.Key != want {
			t.Errorf("level %d: preferred = %q, want %q", level, c.Pair.Key, want)
		}
		if again := mustApply(t, s, first); again.Changed != s.Changed {
			t.Errorf("level %d: repeating the latest upload changed the state", level)
		}
	}
}

func TestExpiringUploadGetsFallback(t *testing.T) {
	s := twoNodeCluster(t)
	s.Level = certificatePriorityLevel - 1
	s = mustApply(t, s, PutService{Spec: appspec.Spec{Name: "shop", Image: "x", Hosts: []string{"a.example", "b.example", "x.c.example"}}.WithDefaults()})
	own := KeyPair{Chain: []byte("own"), Key: "own", From: s.Stamp, Until: s.Stamp + 400_000}
	for _, names := range [][]string{{"a.example"}, {"b.example", "unused.example"}, {"*.c.example"}} {
		s = mustApply(t, s, PutCertificate{Names: names, Pair: own})
	}
	expect := func(now int64, want ...string) {
		t.Helper()
		if got := s.ACMENames(now); !slices.Equal(got, want) {
			t.Errorf("level %d: ACMENames(%d) = %q, want %q", s.Level, now, got, want)
		}
	}
	expect(own.ExpiringAt(), "b.example", "x.c.example")
	s = mustApply(t, s, SetLevel{Level: certificatePriorityLevel, Seen: s.Applied})
	expect(own.ExpiringAt() - 1)
	expect(own.ExpiringAt(), "a.example", "b.example", "x.c.example")

	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, RequestCertificate{Name: "a.example"}); !errors.Is(err, ErrExists) {
		t.Errorf("order with a fresh uploaded certificate: err = %v, want ErrExists", err)
	}
	s.Stamp = own.ExpiringAt()
	issued := KeyPair{Chain: []byte("issued"), Key: "issued", From: s.Stamp, Until: s.Stamp + 900_000}
	s = mustApply(t, s, RequestCertificate{Name: "a.example"})
	s = mustApply(t, s, BeginOrder{Name: "a.example", Tries: 1, Token: "t", KeyAuthorization: "t.x"})
	s = mustApply(t, s, EndOrder{Name: "a.example", Pair: issued})
	if c, _ := s.Certificate("a.example"); !c.Uploaded || !c.Pair.equal(own) || !c.Fallback.equal(issued) || c.Due() != issued.From+600_000 {
		t.Errorf("entry = %+v, want the uploaded certificate, and a fallback that is renewed after two thirds of its lifetime", c)
	}
}
