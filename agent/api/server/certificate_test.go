package server

import (
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// stateWithCertificates returns a state with a certificate of each kind, and names that have none.
func stateWithCertificates(now time.Time) *fsm.State {
	pair := func(life time.Duration) fsm.KeyPair {
		return fsm.KeyPair{Chain: []byte("x"), Key: "sealed:00", Issuer: "Test CA", From: now.Add(-90 * time.Hour).UnixMilli(), Until: now.Add(life).UnixMilli()}
	}
	return &fsm.State{
		Level: fsm.NewestLevel, ACME: fsm.ACME{Directory: "https://acme.example/dir", Key: "sealed:00"},
		Services: []fsm.Service{{Name: "shop", Spec: appspec.Spec{Hosts: []string{"a.example", "b.example", "new.example", "*.new.example", "own.example"}}}},
		Certificates: []fsm.Certificate{
			{Names: []string{"*.own.example", "own.example"}, Uploaded: true, Pair: pair(time.Hour)},
			{Names: []string{"a.example"}, Pair: pair(90 * time.Hour)},
			{Names: []string{"b.example"}, Reason: "no such host", RetryAt: now.Add(time.Hour).UnixMilli()},
			{Names: []string{"c.example"}, Pair: pair(-time.Hour)},
			{Names: []string{"own.example", "x.example"}, Uploaded: true, Pair: pair(time.Hour)},
			{Names: []string{"x.example"}, Pair: pair(time.Hour)},
			{Names: []string{"z.example"}, Requested: true},
		},
	}
}

func TestCertificateStates(t *testing.T) {
	now := time.Now()
	v := stateWithCertificates(now)
	states := func() map[string]api.CertificateInfo {
		out := map[string]api.CertificateInfo{}
		for _, i := range Certificates(v, now).Certificates {
			out[i.Names[0]] = i
		}
		return out
	}
	got := states()
	for name, want := range map[string]string{
		"*.own.example": "valid", "a.example": "valid", "b.example": "failed", "c.example": "ended", "z.example": "ordered", "new.example": "ordered", "*.new.example": "none",
	} {
		if got[name].State != want {
			t.Errorf("%s: %+v, want %s", name, got[name], want)
		}
	}
	if left := got["a.example"].Next.Sub(now); left < 29*time.Hour || left > 31*time.Hour || !got["c.example"].Next.IsZero() || !strings.Contains(got["*.new.example"].Reason, "cert put") {
		t.Errorf("a is renewed in %s, c at %s; %s", left, got["c.example"].Next, got["*.new.example"].Reason)
	}
	v.ACME = fsm.ACME{}
	if i := states()["new.example"]; i.State != "none" || !strings.Contains(i.Reason, "cert auto letsencrypt") {
		t.Errorf("without ACME: %+v, want a hint to enable it", i)
	}
}

func TestFindCertificateToRemove(t *testing.T) {
	v := stateWithCertificates(time.Now())
	for names, want := range map[string]string{
		"*.own.example": "*.own.example own.example", "X.example.": "own.example x.example", "z.example": "z.example", "c.example": "c.example", "own.example x.example": "own.example x.example",
		"own.example": "2 certificates cover own.example", "a.example": "shop has the host a.example", "nobody.example": "there is no certificate", "": "there is no certificate",
	} {
		got, err := findCertificateToRemove(v, strings.Fields(names))
		if err == nil && strings.Join(got, " ") != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %q, %v; want %s", names, got, err, want)
		}
	}
}
