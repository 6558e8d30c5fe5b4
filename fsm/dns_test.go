package fsm

import (
	"errors"
	"slices"
	"testing"

	"orch/fsm/appspec"
)

func sampleDNS() DNS {
	return DNS{
		Login: DNSLogin{Provider: "cloudflare", URL: "https://api.example", Token: "sealed:00",
			Zones: []DNSZone{{ID: "z1", Name: "a.example", NameServers: []string{"ns.example"}}}},
		Records: []DNSRecord{{Zone: "a.example", Name: "a.example", Addr: "192.0.2.1", Node: "n1", Status: DNSWithdrawn, TTL: 1, Proxied: true, Attributes: "{}"}},
		Owners:  map[string]string{"192.0.2.1": "n1"}, Problem: "status 502", Checked: true, Index: 8,
	}
}

func TestWithdrawnRecordsOutliveATokenButBlockALogout(t *testing.T) {
	s, login := &State{Level: 18, Applied: 9, DNS: sampleDNS()}, sampleDNS().Login
	login.Token = "sealed:01"
	if s = mustApply(t, s, SetDNSLogin{Login: login, By: "alice"}); len(s.DNS.Records) != 1 || s.DNS.Checked {
		t.Errorf("DNS = %+v, want the record and a new check", s.DNS)
	}
	if err := applyError(s, ReportDNS{Seen: 8}); !errors.Is(err, ErrStale) {
		t.Errorf("report from before the login: %v, want ErrStale", err)
	}
	if applyError(s, SetDNSLogin{By: "alice"}) == nil {
		t.Error("a logout abandoned a withdrawn record")
	}
	if s = mustApply(t, s, SetDNSLogin{Force: true, By: "alice"}); s.DNS.Login.Token != "" || s.DNS.Records != nil {
		t.Errorf("DNS = %+v, want no token and no records", s.DNS)
	}
}

func TestWildcardsAreOrderedOnlyInTheLoginsZones(t *testing.T) {
	s := &State{Services: []Service{{Spec: appspec.Spec{Hosts: []string{"*.a.example", "*.aa.example", "a.example", "www.a.example"}}}}}
	expect := func(now int64, want ...string) {
		t.Helper()
		if got := s.ACMENames(now); !slices.Equal(got, want) {
			t.Errorf("names = %q, want %q", got, want)
		}
	}
	expect(1, "a.example", "www.a.example")
	s.DNS = sampleDNS()
	expect(1, "*.a.example", "a.example", "www.a.example")
	s.Certificates = []Certificate{{Names: []string{"*.a.example"}, Pair: KeyPair{Until: 100}}}
	expect(1, "*.a.example", "a.example")
	s.DNS = DNS{}
	expect(90, "*.a.example", "a.example", "www.a.example")

	s = mustApply(t, &State{Level: 18, DNS: sampleDNS()}, RequestCertificate{Name: "*.a.example"})
	expect(1, "*.a.example")
	if applyError(s, RequestCertificate{Name: "*.aa.example"}) == nil {
		t.Error("a wildcard outside the zones was ordered")
	}
}

func TestLoginWithTheStoredTokenFindsNewZonesFromLevel23(t *testing.T) {
	a, b := DNSZone{ID: "1", Name: "a.example"}, DNSZone{ID: "2", Name: "b.example"}
	login := func(zones ...DNSZone) SetDNSLogin {
		return SetDNSLogin{Login: DNSLogin{Provider: "cloudflare", Token: "sealed:00", Zones: zones}, By: "alice"}
	}
	for level, want := range map[int]bool{SafeDefaultsLevel - 1: false, SafeDefaultsLevel: true} {
		s := twoNodeCluster(t)
		s.Level = level
		s = mustApply(t, mustApply(t, s, login(a)), login(a, b))
		if got := s.DNS.Login.Covers("www.b.example"); got != want {
			t.Errorf("level %d: the new zone is covered = %t, want %t", level, got, want)
		}
		if again := mustApply(t, s, login(b, a)); again.Changed != s.Changed {
			t.Errorf("level %d: a login with the same zones changed the state", level)
		}
	}
}
