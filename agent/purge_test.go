package agent

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"orch/agent/cluster/datadir"
	"orch/agent/network"
	"orch/fsm"
	"orch/scripts/testkit/fixture"
	"orch/scripts/testkit/testutil"
)

// purgeConfig returns the configuration of 'orchd purge --data-dir DIR --engine process'. DIR
// belongs to n1 and has a saved view with this address, or none if addr is empty.
func purgeConfig(t *testing.T, addr string) Config {
	t.Helper()
	cfg := Default()
	cfg.NodeID, cfg.DataDir, cfg.Engine = "", filepath.Join(t.TempDir(), "data"), "process"
	cfg.ProcessImages = map[string]string{"acts": "/bin/true"}
	dir := fixture.OpenDir(t, cfg.DataDir)
	defer dir.Close()
	err := dir.SaveIdentity(datadir.Identity{ClusterID: "c", NodeID: "n1"})
	if addr != "" {
		store := fsm.NewStore()
		fixture.Apply(t, store, 1, fsm.PutNode{Node: fsm.Node{ID: "n1", Addr: addr, RaftAddr: "r", APIAddr: "a"}})
		err = errors.Join(err, dir.SaveView(store.View()))
	}
	if err != nil {
		t.Fatal(err)
	}
	return cfg.Complete()
}

// Purge must work without a node ID, a logger or a metrics registry.
func TestPurgeChecksTheDataDirectory(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	cfg := purgeConfig(t, "127.0.0.1")
	if node, n, err := Purge(t.Context(), cfg); node != "n1" || n != 0 || err != nil {
		t.Errorf("%q, %d, %v", node, n, err)
	}
	cfg.NodeID = "n2"
	if _, _, err := Purge(t.Context(), cfg); !errors.Is(err, datadir.ErrUnusable) || !strings.Contains(err.Error(), "--node-id n1") {
		t.Errorf("as another node: %v", err)
	}
	cfg.NodeID = ""
	locked := fixture.OpenDir(t, cfg.DataDir)
	for cluster, rejoined := range map[string]bool{"c": true, "another": false} {
		setAside := cfg
		setAside.DataDir = filepath.Join(cfg.DataDir, "left-"+cluster)
		f := fixture.OpenDir(t, setAside.DataDir)
		err := f.SaveIdentity(datadir.Identity{ClusterID: cluster, NodeID: "n1"})
		f.Close()
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := Purge(t.Context(), setAside); rejoined != errors.Is(err, datadir.ErrUnusable) || rejoined == (err == nil) {
			t.Errorf("directory set aside from cluster %s while the daemon runs in cluster c: %v", cluster, err)
		}
	}
	locked.Close()
	stopped := cfg
	stopped.DataDir = filepath.Join(cfg.DataDir, "left-c")
	if _, _, err := Purge(t.Context(), stopped); err != nil {
		t.Errorf("set aside, and no daemon runs: %v", err)
	}
	cfg.DataDir = filepath.Join(cfg.DataDir, "none")
	if node, n, err := Purge(t.Context(), cfg); node != "" || n != 0 || err != nil {
		t.Errorf("an empty directory: %q, %d, %v", node, n, err)
	}
}

// Unreadable rules are an error only if there can be any: not on loopback, and not for a daemon
// without root.
func TestPurgeReportsUnreadableFirewall(t *testing.T) {
	path := t.TempDir()
	if err := os.WriteFile(filepath.Join(path, "iptables-save"), []byte("#!/bin/sh\necho denied >&2; exit 4\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", path)
	for addr, wantErr := range map[string]bool{"127.0.0.2": false, "10.77.0.1": os.Geteuid() == 0} {
		if _, _, err := Purge(t.Context(), purgeConfig(t, addr)); (err != nil) != wantErr || wantErr && !strings.Contains(err.Error(), "denied") {
			t.Errorf("%s: %v", addr, err)
		}
	}
}

// Purge is not given the address that the daemon created the rules for.
func TestPurgeRemovesFirewallRules(t *testing.T) {
	testutil.SlowTier(t)
	need := func(err error) {
		if err == nil {
			return
		}
		testutil.Missing(t, "needs root and iptables: %v", err)
	}
	if os.Geteuid() != 0 {
		need(errors.New("not root"))
	}
	_, err := exec.LookPath("iptables-save")
	need(err)
	const addr = "10.77.0.1"
	cfg := purgeConfig(t, "")
	// Everything runs in a network namespace that ends with this thread.
	var unshared, failed error
	var before, after []byte
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		if unshared = unix.Unshare(unix.CLONE_NEWNET); unshared != nil {
			return
		}
		if failed = installRules(t.Context(), Config{NodeID: "n1", Addr: addr, Logger: slog.New(slog.DiscardHandler)}, "c"); failed != nil {
			return
		}
		if before, failed = exec.Command("iptables-save").Output(); failed != nil {
			return
		}
		if _, _, failed = Purge(t.Context(), cfg); failed != nil {
			return
		}
		after, failed = exec.Command("iptables-save").Output()
	}()
	<-done
	need(unshared)
	if failed != nil {
		t.Fatal(failed)
	}
	if !strings.Contains(string(before), "ORCHD-") || strings.Contains(string(after), "ORCHD-") {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
}

// installRules creates a node's rules as the daemon does, and leaves them in place.
func installRules(ctx context.Context, cfg Config, cluster string) error {
	fw, err := network.NewFirewall(cfg.networkConfig(nil), cluster)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed, passes := make(chan struct{}, 1), 0
	changed <- struct{}{}
	err = fw.Run(ctx, func() []netip.Addr {
		if passes++; passes > 1 { // the second pass starts after the first has installed the rules
			cancel()
		}
		return nil
	}, changed)
	if s := fw.State(); s.Reason != "" {
		return errors.New(s.Reason)
	}
	return err
}
