package certificates

import (
	"strings"
	"testing"
	"time"

	"orch/agent/api/server"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestProxyGetsPriorityAndFallback(t *testing.T) {
	c, v := newTestCertificateService()
	v.Certificates = []fsm.Certificate{{Names: []string{"a.example"}, Uploaded: true, Priority: 7, Pair: ownCertificate(t, c, "a.example").Pair, Fallback: ownCertificate(t, c, "a.example").Pair}}
	got := c.ProxyCertificates(v).Certificates
	if len(got) != 2 || !got[0].Uploaded || got[0].Priority != 7 || got[1].Uploaded {
		t.Errorf("certificates = %+v, want an own one with priority 7, and one from ACME", got)
	}
}

func TestStatusOfExpiredOwnCertificate(t *testing.T) {
	now := time.Now()
	at := func(hours time.Duration) int64 { return now.Add(hours * time.Hour).UnixMilli() }
	v := &fsm.State{
		Level: fsm.NewestLevel, ACME: fsm.ACME{Directory: "https://acme.example"},
		Services:     []fsm.Service{{Name: "shop", Spec: appspec.Spec{Hosts: []string{"a.example"}}}},
		Certificates: []fsm.Certificate{{Names: []string{"a.example"}, Uploaded: true, Pair: fsm.KeyPair{From: at(-9), Until: at(-1)}, Reason: "no such host", TriedAt: at(0)}},
	}
	if got := Impairments(v, now); len(got) != 2 || !strings.HasSuffix(got[0].Reason, ": no such host") {
		t.Errorf("after a failed order: impairments = %+v, want the failure and the expiry", got)
	}
	v.Certificates[0].Reason, v.Certificates[0].Fallback = "", fsm.KeyPair{From: at(-2), Until: at(90)}
	if got := Impairments(v, now); len(got) != 0 {
		t.Errorf("with a fallback: impairments = %+v, want none", got)
	}
	if got := server.Certificates(v, now).Certificates; len(got) != 2 || got[0].State != "ended" || got[1].State != "valid" || got[1].Uploaded || got[1].Next.IsZero() {
		t.Errorf("list = %+v, want the expired certificate and its valid fallback", got)
	}
}
