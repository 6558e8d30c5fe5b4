package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"orch/scripts/testcluster"
	"orch/scripts/testutil"
)

// haproxyBase is what all cases share. Its check only connects: the bad containers pass an HTTP check too,
// and overloaded containers would fail it. A container that is marked down returns after two checks.
const haproxyBase = `global
  maxconn 4000
  nbthread 1
defaults
  mode http
  timeout connect 2s
  timeout client 30s
  timeout server 30s
  timeout tunnel 1h
  retries 2
  retry-on conn-failure empty-response
  option redispatch 1
  option abortonclose
listen web
  balance leastconn
  http-request disable-l7-retry if METH_POST
  default-server check observe layer7 error-limit 5 on-error mark-down downinter 15s fastinter 15s
`

func (t *trial) haproxyConfig(addr string) string {
	reuse := []string{"http-reuse safe"}
	if t.wantsNewConnections() {
		reuse = []string{"http-reuse never", "option http-server-close"}
	}

	lines := append(reuse, "bind "+addr)
	lines = append(lines, t.haproxy...)
	for i, row := range t.rows {
		lines = append(lines, fmt.Sprintf("server s%d %s", i, row.Addr))
	}
	return haproxyBase + "  " + strings.Join(lines, "\n  ") + "\n"
}

// startHAProxy runs an HAProxy for a trial on a node's address until the batch ends, and returns its URL.
func (b *batch) startHAProxy(ctx context.Context, t *trial, node *testcluster.Node) (string, error) {
	addr := net.JoinHostPort(node.IP, strconv.Itoa(testutil.ReservePort()))
	file := filepath.Join(node.Dir, t.service()+".cfg")
	if err := os.WriteFile(file, []byte(t.haproxyConfig(addr)), 0o600); err != nil {
		return "", err
	}
	if out, err := exec.CommandContext(ctx, "haproxy", "-c", "-f", file).CombinedOutput(); err != nil {
		return "", fmt.Errorf("check HAProxy's configuration: %w\n%s", err, out)
	}

	cmd := exec.Command("haproxy", "-db", "-f", file)
	wait, err := testutil.Start(cmd)
	if err != nil {
		return "", err
	}
	b.stopFuncs = append(b.stopFuncs, func() { cmd.Process.Kill(); wait() })

	return "http://" + addr, nil
}
