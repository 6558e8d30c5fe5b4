package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// isPeer reports whether a proxy is another product, for which orch only starts the containers.
func isPeer(proxy string) bool { return proxy == nginx || proxy == haproxy }

// startPeer runs a trial's nginx or HAProxy on a node's address until the batch ends, and returns its URL.
func (b *batch) startPeer(ctx context.Context, t *trial, node *testcluster.Node) (string, error) {
	port := strconv.Itoa(testutil.ReservePort())
	addrs := []string{net.JoinHostPort(node.IP, port)}
	if t.serverFlags == callOwnAPI {
		addr, err := t.directCallsToPeer(ctx, port)
		if err != nil {
			return "", err
		}
		addrs = append(addrs, addr)
	}

	file := filepath.Join(node.Dir, t.service()+".conf")
	config := t.haproxyConfig(addrs)
	args := []string{"-db", "-f", file}
	checkFlag := "-c"
	if t.proxy.name == nginx {
		config = t.nginxConfig(file, addrs)
		args = []string{"-e", "stderr", "-c", file}
		checkFlag = "-t"
	}

	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return "", err
	}
	if out, err := exec.CommandContext(ctx, t.proxy.name, append(args, checkFlag)...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("check the configuration of %s: %w\n%s", t.proxy.name, err, out)
	}

	cmd := exec.Command(t.proxy.name, args...)
	wait, err := testutil.Start(cmd)
	if err != nil {
		return "", err
	}
	b.stopFuncs = append(b.stopFuncs, func() { cmd.Process.Kill(); wait() })

	return "http://" + addrs[0], nil
}

// directCallsToPeer makes the container call a port on its gateway, because it cannot reach this machine's
// loopback addresses. It returns the address on which the peer must listen.
func (t *trial) directCallsToPeer(ctx context.Context, port string) (string, error) {
	id, err := testcluster.ContainerID(ctx, t.rows[0])
	if err != nil {
		return "", err
	}
	gateway, err := testcluster.Docker(ctx, "inspect", "--format", "{{.NetworkSettings.Networks.bridge.Gateway}}", id)
	if err != nil {
		return "", err
	}

	addr := net.JoinHostPort(gateway, port)
	return addr, runInContainer("echo "+addr+" >/dev/shm/proxy")(ctx, t)
}
