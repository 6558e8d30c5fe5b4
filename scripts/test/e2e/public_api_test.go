package e2e

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/pki"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// pipeline runs orchctl with nothing but $ORCH_BUNDLE and an empty, read-only home directory.
type pipeline struct{ home, dir, bundle string }

func (p pipeline) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(binaries.Dir, "orchctl"), args...)
	cmd.Dir, cmd.Env = p.dir, []string{"HOME=" + p.home, "ORCH_BUNDLE=" + p.bundle, "DOCKER_HOST=" + os.Getenv("DOCKER_HOST")}
	return cmd
}

// newPipeline grants a bundle, and replaces its API ports with a closed one.
func newPipeline(t *testing.T, ctx context.Context, n *testcluster.Node, grant ...string) pipeline {
	t.Helper()
	out, err := n.Ctl(ctx, append([]string{"grant", "--line"}, grant...)...)
	words := strings.Fields(out) // after a warning about the loopback addresses
	if err != nil || len(words) == 0 {
		t.Fatalf("grant: %v: %s", err, out)
	}
	content, err := base64.StdEncoding.DecodeString(words[len(words)-1])
	var bundle map[string]any
	if err = errors.Join(err, json.Unmarshal(content, &bundle)); err != nil {
		t.Fatal(err)
	}
	bundle["addrs"] = []string{n.IP + ":1"}
	content, _ = json.Marshal(bundle)
	p := pipeline{home: t.TempDir(), dir: t.TempDir(), bundle: base64.StdEncoding.EncodeToString(content) + "\r\n"}
	if err := os.Chmod(p.home, 0o500); err != nil {
		t.Fatal(err)
	}
	return p
}

// A scoped user deploys through the HTTPS port alone, which nodes cannot use, and which closes again.
func TestPublicAPI(t *testing.T) {
	runParallel(t)
	image := testdataImage(t, "talker")
	c, ctx := startClusterWith(t, 2, "", func(n *testcluster.Node) {
		n.ExtraArgs = []string{"--tls-addr=" + net.JoinHostPort(n.IP, tlsPort())}
		manager, err := testutil.NewFakeSystemd(testutil.TempDir(t))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(manager.Close)
		n.Manager = manager
	})
	n1, n2 := c.Nodes[0], c.Nodes[1]
	addr1, addr2 := net.JoinHostPort(n1.IP, tlsPort()), net.JoinHostPort(n2.IP, tlsPort())
	expect := func(p pipeline, want string, args ...string) {
		t.Helper()
		if out, err := p.command(ctx, args...).CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("%v = %v, want %q in\n%s", args, err, want, out)
		}
	}
	turnOn := func() {
		t.Helper()
		if out, err := n1.Ctl(ctx, "api", "public", "on"); err != nil || !strings.Contains(out, addr2) || !strings.Contains(out, "only private") {
			t.Fatalf("api public on: %v: %s", err, out)
		}
	}
	reload := func() {
		t.Helper()
		if err := errors.Join(n2.Reload(), n2.WaitForPredecessors(stepContext(t, ctx, time.Minute))); err != nil {
			t.Fatal(err)
		}
	}
	turnOn()
	if out, err := n1.Ctl(ctx, "project", "create", "shop"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	admin := newPipeline(t, ctx, n1, "root", "--role", "admin")
	ci := newPipeline(t, ctx, n1, "ci", "--role", "deploy", "--project", "shop", "--ttl", "2d")
	file := fmt.Sprintf("services:\n  web:\n    image: %s\n    expose: [8000]\n    environment: {VERSION: '${ORCH_BUNDLE:-hidden}'}\n"+
		"    x-orch: {rollout: {steady: 1s}}\n", image)
	if err := os.WriteFile(filepath.Join(ci.dir, "compose.yaml"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	expect(ci, "", "push", image)
	expect(ci, "web", "apply", "--yes", "--wait", "2m")
	expect(ci, "hidden", "logs", "web")
	if out, _ := ci.command(ctx, "exec", "web", "--", "/talker", "x").CombinedOutput(); !strings.Contains(string(out), "address already in use") {
		t.Errorf("exec = %q, want the error of a second server in the container", out)
	}
	expect(ci, "the bundle of ci expires", "status")
	expect(admin, "the bundle of ci expires", "status")
	checkOnlyUsers(t, ctx, n1, addr2)

	reload()
	turnOn()
	expect(ci, "web", "ps", "--addr", addr2)
	expectStreamEnds(t, ctx, ci, func() { expect(admin, "revoked", "revoke", "ci") })
	expectStreamEnds(t, ctx, admin, func() { expect(admin, "is not served", "api", "public", "off") })
	for _, addr := range []string{addr1, addr2} {
		waitForClosedPort(t, ctx, addr)
	}
	turnOn()
	reload()
	turnOn()
	n1.Kill()
	expect(admin, "node "+n2.ID, "version")
	for _, p := range []pipeline{ci, admin} {
		if files, err := os.ReadDir(p.home); err != nil || len(files) > 0 {
			t.Errorf("the home directory has %v, %v; want nothing", files, err)
		}
	}
}

// checkOnlyUsers connects to addr as a browser, as node n, and as a node that wants to join.
func checkOnlyUsers(t *testing.T, ctx context.Context, n *testcluster.Node, addr string) {
	t.Helper()
	browser := tls.Dialer{Config: &tls.Config{ServerName: "shop.example", NextProtos: []string{"h2", "http/1.1"}}}
	if _, err := browser.DialContext(ctx, "tcp", addr); err == nil || !strings.Contains(err.Error(), "unrecognized name") {
		t.Errorf("handshake of a browser = %v, want the alert for a name without a certificate", err)
	}
	status, err := n.Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	creds, err := (&datadir.Dir{Path: filepath.Join(n.Dir, "data")}).Credentials(status.ClusterID)
	if err != nil {
		t.Fatal(err)
	}
	var live pki.Live
	live.Set(creds)
	joiner, err := pki.JoinTLSConfig(creds.Key, [32]byte{}, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	joiner.VerifyConnection = nil // it has no token
	for who, config := range map[string]*tls.Config{"a node": live.Client("", nil), "a joining node": joiner} {
		config.NextProtos = []string{api.PublicProtocol}
		client := api.NewClient(addr, &http.Transport{DialContext: (&tls.Dialer{Config: config}).DialContext})
		if err := client.Healthy(ctx); !errors.Is(err, api.ErrUnreachable) {
			t.Errorf("request of %s = %v, want a refused handshake", who, err)
		}
	}
}

// expectStreamEnds checks that end closes an open connection of p.
func expectStreamEnds(t *testing.T, ctx context.Context, p pipeline, end func()) {
	t.Helper()
	ctx = stepContext(t, ctx, time.Minute)
	follow := p.command(ctx, "events", "-f")
	out, err := follow.StdoutPipe()
	if err = errors.Join(err, follow.Start()); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatalf("events -f: %v", err)
	}
	end()
	if err := follow.Wait(); err == nil || ctx.Err() != nil {
		t.Errorf("events -f = %v, want it to fail by itself", err)
	}
}

func waitForClosedPort(t *testing.T, ctx context.Context, addr string) {
	t.Helper()
	testutil.WaitFor(t, addr+" to close", func() bool {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		if err == nil {
			conn.Close()
		}
		return errors.Is(err, syscall.ECONNREFUSED)
	})
}
