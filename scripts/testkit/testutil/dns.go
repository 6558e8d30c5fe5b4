package testutil

import (
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// DNS is a real Knot DNS server for example.com. It accepts signed updates of the addresses of
// acts.example.com.
type DNS struct {
	Addr string // host:port, tcp and udp
	Key  string // path of the TSIG key file

	t    testing.TB
	dir  string
	stop func() // stops the process
}

const knotConfig = `server:
    rundir: %[1]s
    listen: %[2]s@%[3]s
log:
  - target: stderr
    any: warning
database:
    storage: %[1]s
key:
  - id: orch
    algorithm: hmac-sha256
    secret: %[4]s
acl:
  - id: orch
    key: orch
    action: update
    update-type: [A, AAAA]
    update-owner: name
    update-owner-match: equal
    update-owner-name: acts
zone:
  - domain: example.com
    storage: %[1]s
    file: zone
    acl: orch
`

const zoneFile = `$ORIGIN example.com.
@ 60 SOA ns hostmaster 1 60 60 3600 5
@ 60 NS ns
ns 60 A 127.0.0.1
other 60 CNAME ns
`

// NewDNS starts a server with records appended to its zone file. If Knot is not installed, the test
// is skipped, or fails in CI.
func NewDNS(t testing.TB, records ...string) *DNS {
	t.Helper()
	SlowTier(t)
	if _, err := exec.LookPath("knotd"); err != nil {
		Missing(t, "knotd is missing: apt install knot")
	}
	d := &DNS{Addr: ReserveAddr(), t: t, dir: t.TempDir()}
	d.Key = filepath.Join(d.dir, "key")
	secret := base64.StdEncoding.EncodeToString([]byte("a secret of the test, 32 le\xff\xff\xffrs")) // its base64 contains //
	host, port, _ := net.SplitHostPort(d.Addr)
	for name, text := range map[string]string{
		"zone": zoneFile + strings.Join(records, "\n") + "\n", "config": fmt.Sprintf(knotConfig, d.dir, host, port, secret),
		"key": fmt.Sprintf("key \"orch\" {\n\talgorithm hmac-sha256;\n\tsecret \"%s\";\n};\n", secret),
	} {
		if err := os.WriteFile(filepath.Join(d.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	d.Start()
	t.Cleanup(d.Stop)
	return d
}

// Start starts the server with the records that it had when it was stopped.
func (d *DNS) Start() {
	d.t.Helper()
	cmd := exec.Command("knotd", "-c", filepath.Join(d.dir, "config"))
	cmd.Stderr = d.t.Output()
	wait, err := Start(cmd)
	if err != nil {
		d.t.Fatal(err)
	}
	d.stop = func() {
		cmd.Process.Signal(syscall.SIGTERM)
		wait()
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(20 * time.Second); ; <-tick.C {
		_, err := d.Resolver().LookupHost(d.t.Context(), "ns.example.com")
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			d.t.Fatal(err)
		}
	}
}

// Stop stops the server.
func (d *DNS) Stop() { d.stop() }

// Resolver returns a resolver that queries this server without caching.
func (d *DNS) Resolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, d.Addr)
	}}
}
