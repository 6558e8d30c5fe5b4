package certificates

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/cluster/pki"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// newTestCertificateService returns a service with a state of its own.
func newTestCertificateService() (c *Service, state *fsm.State) {
	state, key := &fsm.State{Level: fsm.NewestLevel}, pki.NewSealKey()
	return &Service{Version: "test", State: func() *fsm.State { return state }, ClusterKey: func() []byte { return key }, Logger: slog.New(slog.DiscardHandler)}, state
}

func ownCertificate(t *testing.T, c *Service, hosts ...string) fsm.PutCertificate {
	t.Helper()
	cert, key := testutil.Certificate(t, t.TempDir(), hosts...)
	var files [][]byte
	for _, f := range []string{cert, key} {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, b)
	}
	put, err := c.Pair(files)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(put.Pair.Key, string(files[1][40:60])) || !strings.HasPrefix(put.Pair.Key, "sealed:") {
		t.Error("the key is not sealed")
	}
	return put
}

// A certificate that cannot be decrypted does not block the others, and none is decrypted twice.
func TestProxyGetsTheStoredCertificates(t *testing.T) {
	c, v := newTestCertificateService()
	if c.ProxyCertificates(v) != nil {
		t.Error("got a TLS configuration without any certificate")
	}
	put := ownCertificate(t, c, "Shop.example", "*.shop.example")
	if put.Names[0] != "*.shop.example" || put.Names[1] != "shop.example" || put.Pair.Issuer != "self-signed" {
		t.Errorf("command = %+v, want normalized names and the issuer", put)
	}
	apply := func(cmd fsm.Command) {
		t.Helper()
		next, _, err := fsm.Apply(v, v.Applied+1, 1, time.Now().UnixMilli(), cmd)
		if err != nil {
			t.Fatal(err)
		}
		v = next
	}
	apply(put)
	foreign := ownCertificate(t, c, "other.example")
	foreign.Names = []string{"foreign.example"}
	apply(foreign)
	apply(fsm.BeginOrder{Name: "www.example", Tries: 1, Token: "tok", KeyAuthorization: "tok.thumb"})
	material := c.ProxyCertificates(v)
	if len(material.Certificates) != 1 || !material.Certificates[0].Uploaded || material.Certificates[0].PrivateKey == nil || material.KeyAuthorizations["tok"] != "tok.thumb" {
		t.Fatalf("TLS configuration = %+v, want one own certificate and the challenge", material)
	}
	key := material.Certificates[0].PrivateKey
	if c.ProxyCertificates(v) != material {
		t.Error("an unchanged state gave a new configuration")
	}
	apply(fsm.EndOrder{Name: "www.example", RetryAt: 1, Reason: "refused"})
	if next := c.ProxyCertificates(v); next == material || len(next.KeyAuthorizations) != 0 || next.Certificates[0].PrivateKey != key {
		t.Errorf("after the order = %+v, want no challenge and the cached key", next)
	}
}

func TestStatusReportsCertificateProblems(t *testing.T) {
	now := time.Now()
	at := func(d time.Duration) int64 { return now.Add(d).UnixMilli() }
	const day = 24 * time.Hour
	v := &fsm.State{
		ACME: fsm.ACME{Directory: "https://acme.example"},
		Services: []fsm.Service{{Name: "shop",
			Spec: appspec.Spec{Hosts: []string{"a.example", "b.example", "c.example"}}}},
		Certificates: []fsm.Certificate{
			{Names: []string{"a.example"}, Reason: "no such host", RetryAt: at(time.Hour), TriedAt: at(0)},
			{Names: []string{"b.example"}, Pair: fsm.KeyPair{From: at(-60 * day), Until: at(30 * day)}},
			{Names: []string{"c.example"}, Pair: fsm.KeyPair{From: at(-80 * day), Until: at(10 * day)}, Reason: "refused"},
			{Names: []string{"fresh.example"}, Uploaded: true, Pair: fsm.KeyPair{From: at(-day), Until: at(6 * day)}},
			{Names: []string{"gone.example"}, Reason: "no such host"}, // no service uses it
			{Names: []string{"old.example"}, Uploaded: true,
				Pair: fsm.KeyPair{From: at(-80 * day), Until: at(10 * day)}},
		},
	}
	withoutACME := *v
	withoutACME.ACME = fsm.ACME{}
	if i := Impairments(&withoutACME, now); len(i) != 2 || !strings.HasPrefix(i[0].Reason, "the certificate for c.example expires at") {
		t.Errorf("without an ACME server: %+v", i)
	}
	var got []string
	for _, i := range Impairments(v, now) {
		if i.What != "https" || !strings.Contains(i.Meaning, "orchctl cert") {
			t.Errorf("impairment = %+v, want kind https and a command to run", i)
		}
		got = append(got, i.Reason)
	}
	want := []string{"no certificate for a.example: no such host", "the certificate for c.example expires at", "your own certificate for old.example expires at"}
	if len(got) != len(want) {
		t.Fatalf("%q", got)
	}
	for i := range want {
		if !strings.HasPrefix(got[i], want[i]) {
			t.Errorf("%q, want %q", got[i], want[i])
		}
	}
}

func TestTLSPortInUseIsReported(t *testing.T) {
	store := fsm.NewStore()
	h := &Listener{Addr: "127.0.0.1:443", Views: &cluster.Views{Store: store, Saved: &fsm.State{Changed: 1, Certificates: make([]fsm.Certificate, 1)}}, Logger: slog.New(slog.DiscardHandler)}
	ctx, cancel := context.WithCancel(t.Context())
	tried := make(chan string, 1)
	ended := make(chan error)
	go func() {
		ended <- h.Run(ctx, func(addr string) (net.Listener, error) { tried <- addr; return nil, errors.New("in use") })
	}()
	if addr := <-tried; addr != "127.0.0.1:443" {
		t.Errorf("TLS at %s", addr)
	}
	for len(h.Impairments()) == 0 {
		runtime.Gosched()
	}
	cancel()
	if err := <-ended; err != nil || !strings.Contains(h.Impairments()[0].Reason, "in use") {
		t.Errorf("%v, %+v", err, h.Impairments())
	}
}

// Invalid settings are rejected before any server is contacted.
func TestInvalidACMEAccountIsRejected(t *testing.T) {
	c, _ := newTestCertificateService()
	for want, a := range map[string]api.ACMEAccount{
		"invalid ACME server": {Server: "http://127.0.0.1:1/dir"},
		"--mail":              {Server: "https://127.0.0.1:1/dir", Mail: "nobody"},
		"--ca":                {Server: "https://127.0.0.1:1/dir", Roots: []byte("none")},
	} {
		if _, _, err := c.Account(t.Context(), a); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
	if _, err := c.Pair([][]byte{[]byte("hello")}); err == nil {
		t.Error("a file without a certificate was accepted")
	}
}
