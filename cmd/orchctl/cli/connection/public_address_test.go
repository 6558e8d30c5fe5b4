package connection_test

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/connection"
	"orch/cmd/orchctl/root/clitest"
	"orch/cmd/orchctl/ui"
	"orch/scripts/testkit/testutil"
)

func TestBundleVariableUsesTheHTTPSPort(t *testing.T) {
	testutil.SlowTier(t) // it starts a real node, and each command first waits for a silent address
	t.Chdir(t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("ORCH_ADDR", "")
	node, _ := clitest.StartRealNode(t)
	onNode := func(args ...string) []string {
		t.Helper()
		out, err := clitest.Run(t, append([]string{"--addr", node.Socket}, args...)...)
		if err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
		return strings.Fields(out)
	}
	silent, err := net.Listen("tcp", "127.0.0.1:0") // like a dead machine, it neither responds nor refuses
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	_, port, _ := net.SplitHostPort(silent.Addr().String())
	onNode("api", "public", "on", "--host", "localhost:"+port, "--host", node.Requests.TLSAddr)
	onNode("project", "create", "shop")
	grant := func(args ...string) string {
		line := onNode(append([]string{"grant", "--line", "--ttl", "1d"}, args...)...)
		b, err := connection.DecodeBundle(line[0])
		if err != nil || len(line) != 1 {
			t.Fatalf("grant printed %d words, %v; want only a bundle", len(line), err)
		}
		b.Addrs = []string{silent.Addr().String()}
		content, _ := json.Marshal(b)
		return string(content)
	}
	admin, scoped := grant("eve", "--role", "admin"), grant("ci", "--role", "admin", "--previews-of", "shop")
	runWith := func(text string, args ...string) (string, error) {
		t.Setenv(connection.BundleVariable, text)
		return clitest.Run(t, args...)
	}
	if out, err := runWith(scoped, "status"); err != nil || !strings.Contains(out, "ci --role admin --previews-of shop") || strings.Contains(out, "of eve") {
		t.Errorf("status of a scoped user = %v, want only their own bundle in\n%s", err, out)
	}
	if _, err := runWith(admin, "ca", "rotate"); err == nil || !strings.Contains(err.Error(), "lock you out") {
		t.Errorf("ca rotate = %v, want a refusal", err)
	}
	connector := &connection.Connector{BundleText: admin}
	cfg, err := ui.Commands{Session: &cli.Session{Connect: connector.Connect}, Connector: connector}.Config(t.Context())
	if err != nil || cfg.Remote || cfg.Addrs[0] != node.Requests.TLSAddr || !slices.Contains(cfg.Addrs, silent.Addr().String()) {
		t.Errorf("the dashboard has the addresses %v, Remote = %v, %v; want only the public ones", cfg.Addrs, cfg.Remote, err)
	}

	// Each command closes a connection that is open, and 'off' still gets its response.
	for _, step := range [][2]string{{scoped, "revoke ci"}, {admin, "api public off"}} {
		b, _ := connection.DecodeBundle(step[0])
		conn := dialPublic(t, b, node.Requests.TLSAddr, "/v1/events?follow=1")
		if out, err := runWith(admin, strings.Fields(step[1])...); err != nil {
			t.Fatalf("%s: %v: %s", step[1], err, out)
		}
		if _, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s has left a connection open", step[1])
		}
		if step[0] != scoped {
			continue
		}
		if _, err := runWith(scoped, "status"); !errors.Is(err, api.ErrRemoved) {
			t.Errorf("status of a revoked user = %v, want the reason", err)
		}
		if _, err := io.ReadAll(dialPublic(t, b, node.Requests.TLSAddr, "/-/healthy")); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("a revoked user can keep a new connection open")
		}
	}
	clitest.WaitUntil(t, "the port is free", func() error {
		l, err := net.Listen("tcp", node.Requests.TLSAddr)
		if err == nil {
			l.Close()
		}
		return err
	})
	onNode("api", "public", "on")
	if out, err := runWith(admin, "node", "ls"); err != nil {
		t.Errorf("after turning it on again: %v: %s", err, out)
	}
}

// dialPublic returns a connection that has requested path, and whose deadline is before the idle timeout.
func dialPublic(t *testing.T, b *connection.Bundle, addr, path string) net.Conn {
	t.Helper()
	creds, _ := b.Credentials()
	var live pki.Live
	live.Set(creds)
	config := live.Client("", nil)
	config.NextProtos = []string{api.PublicProtocol}
	conn, err := pki.NewConns().Dial(t.Context(), addr, config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	io.WriteString(conn, "GET "+path+" HTTP/1.1\r\nHost: orch.example\r\n\r\n")
	status := make([]byte, len("HTTP/1.1 200"))
	if _, err := io.ReadFull(conn, status); err != nil || string(status) != "HTTP/1.1 200" {
		t.Fatalf("response = %q, %v, want 200", status, err)
	}
	return conn
}

func TestExpiredBundleVariable(t *testing.T) {
	const cluster = "0123456789abcdef"
	then := time.Now().Add(-48 * time.Hour)
	ca, err := pki.NewCA(cluster, then)
	if err != nil {
		t.Fatal(err)
	}
	key, _ := pki.NewKey()
	cert, err := ca.Sign(pki.Identity{Cluster: cluster, User: "ci"}, key.Public(), then, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	b := connection.Bundle{Version: connection.BundleVersion, ClusterID: cluster, Name: "ci", Addrs: []string{"127.0.0.1:1"}, PublicAddrs: []string{"127.0.0.1:2"},
		Certificate: pki.EncodeCerts(cert), Authorities: pki.EncodeCerts(ca.Cert)}
	b.Key, _ = pki.EncodeKey(key)
	content, _ := json.Marshal(b)
	t.Setenv(connection.BundleVariable, string(content))
	if _, err := clitest.Run(t, "status"); err == nil || !strings.Contains(err.Error(), "$ORCH_BUNDLE: the certificate expired at") {
		t.Errorf("status = %v, want the time of the expiry", err)
	}
}
