package access_test

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"orch/agent"
	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/cmd/orchctl/cli/connection"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

// admitUnreachableNode adds a node that never responds, which blocks every key rotation.
func admitUnreachableNode(t *testing.T, addr, token string) {
	t.Helper()
	secret, err := pki.ParseToken(token)
	if err != nil {
		t.Fatal(err)
	}
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	request, err := pki.NewCSR(key)
	if err != nil {
		t.Fatal(err)
	}
	tls, err := pki.JoinTLSConfig(key, secret.CA, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	digest, err := pki.KeyDigest(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	conns := pki.NewConns()
	c := api.NewClient(addr, &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return conns.Dial(ctx, addr, tls)
	}})
	defer c.Close()
	ip := testutil.ReserveNetwork() + ".1"
	silent := fsm.Node{ID: "n9", Addr: ip, APIAddr: ip + ":1", RaftAddr: ip + ":2", GossipAddr: ip + ":3", ProxyAddr: ip + ":4",
		Version: "v1", Key: digest}
	if _, err := c.Admit(t.Context(), api.AdmitRequest{Node: silent, Secret: secret.Secret[:], Request: request, Now: time.Now().UnixMilli(), Protocol: agent.Protocol}); err != nil {
		t.Fatal(err)
	}
}

// The context that rotates the CA keeps working throughout, and so do bundles granted afterwards,
// even if an unreachable node delays the rotation. All other bundles stop working, and the output
// lists them.
func TestCARotationRenewsCallersContext(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("ORCH_ADDR", "")
	node, token := clitest.StartRealNode(t)
	runAs := func(home string, args ...string) (string, error) {
		t.Helper()
		t.Setenv("XDG_CONFIG_HOME", home)
		return clitest.Run(t, append([]string{"--context", "it"}, args...)...)
	}
	mustRunAs := func(home string, args ...string) string {
		t.Helper()
		out, err := runAs(home, args...)
		if err != nil {
			t.Fatalf("orchctl %s: %v", strings.Join(args, " "), err)
		}
		return out
	}
	trust := func(home string) (x api.Trust) {
		t.Helper()
		if err := json.Unmarshal([]byte(mustRunAs(home, "trust", "-o", "json")), &x); err != nil {
			t.Fatal(err)
		}
		return x
	}
	stored := func(home string) (*connection.Bundle, int) { // also returns the number of trusted CAs
		t.Helper()
		t.Setenv("XDG_CONFIG_HOME", home)
		b, err := connection.LoadContext("it")
		if err != nil {
			t.Fatal(err)
		}
		cas, err := pki.DecodeCerts(b.Authorities)
		if err != nil {
			t.Fatal(err)
		}
		return b, len(cas)
	}
	ann, laptop, cat, bob := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
	clitest.MustRun(t, "--addr", node.Socket, "grant", "ann", "--role", "admin")
	clitest.MustRun(t, "--addr", node.Socket, "grant", "cat", "--role", "read")
	clitest.MustRun(t, "--addr", node.Socket, "project", "create", "shop", "--preview-domain", "example.dev")
	clitest.MustRun(t, "--addr", node.Socket, "grant", "ci", "--role", "deploy", "--project", "shop")
	clitest.MustRun(t, "--addr", node.Socket, "grant", "pr", "--role", "deploy", "--previews-of", "shop")
	mustRunAs(ann, "login", "ann.bundle", "--name", "it")
	mustRunAs(laptop, "login", "ann.bundle", "--name", "it")
	mustRunAs(cat, "login", "cat.bundle", "--name", "it")
	admitUnreachableNode(t, node.APIAddr, token)
	before, _ := stored(ann)

	out := mustRunAs(ann, "ca", "rotate")
	for want, present := range map[string]bool{"Context it has a certificate from the new CA": true, "stop working as soon as the new CA signs": true, "orchctl grant cat --role read": true, "orchctl grant ann": false,
		"orchctl grant ci --role deploy --project shop": true, "orchctl grant pr --role deploy --previews-of shop": true} {
		if strings.Contains(out, want) != present {
			t.Errorf("%q: %v, want %v, in\n%s", want, !present, present, out)
		}
	}
	if x := trust(ann); len(x.Authorities) != 2 || !x.Authorities[0].Signs || !strings.Contains(x.Pending, "node n9") {
		t.Fatalf("trust = %+v, want two CAs and a rotation waiting for n9", x)
	}
	if _, n := stored(ann); n != 2 {
		t.Errorf("the context trusts %d CAs while the old one signs, want 2", n)
	}
	if _, err := runAs(ann, "ca", "rotate"); err == nil || !strings.Contains(err.Error(), "already in progress") || !strings.Contains(err.Error(), "Context it has a certificate") {
		t.Errorf("second rotation: error = %v, want one in progress", err)
	}
	mustRunAs(ann, "grant", "bob", "--role", "read")
	mustRunAs(bob, "login", "bob.bundle", "--name", "it")
	mustRunAs(bob, "ps")
	mustRunAs(laptop, "ps")
	mustRunAs(ann, "remove", "n9", "--force")
	clitest.WaitUntil(t, "one CA is left", func() error {
		mustRunAs(bob, "--addr", node.APIAddr, "ps")
		if x := trust(ann); len(x.Authorities) != 1 { // fails the test if ann has lost access
			return errors.New(x.Pending)
		}
		return nil
	})
	after, n := stored(ann)
	if n != 1 {
		t.Errorf("the context trusts %d CAs, want only the new one", n)
	}
	if longer := after.Until.Sub(before.Until); longer > time.Minute || longer < -time.Minute {
		t.Errorf("the grant's expiry moved by %s, want it unchanged", longer)
	}
	mustRunAs(bob, "ps")
	if _, n := stored(bob); n != 1 {
		t.Errorf("a new bundle trusts %d CAs, want only the new one", n)
	}
	for home, line := range map[string]string{laptop: "orchctl grant ann --role admin", cat: "orchctl grant cat --role read"} {
		if _, err := runAs(home, "ps"); err == nil || !strings.Contains(err.Error(), line) {
			t.Errorf("a bundle of the old CA: %v, want %q", err, line)
		}
	}
}
