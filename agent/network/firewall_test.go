package network

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"orch/agent/cluster"
	"orch/agent/cluster/datadir"
	"orch/fsm"
	"orch/scripts/testkit/fixture"
	"orch/scripts/testkit/testutil"
)

func TestFirewallAllowsPeers(t *testing.T) {
	store := fixture.NewStore(t)
	identity := datadir.NewIdentityStore(nil, store.Poke)
	fw := &firewallSync{cfg: Config{NodeID: "n2", Addr: "10.0.0.2"}, identity: identity, views: &cluster.Views{Self: "n2", Store: store}}
	if got := fmt.Sprint(fw.peerAddrs()); got != "[10.0.0.1 10.0.0.2]" {
		t.Errorf("peers %s", got)
	}
	if got := fw.containerAddrs(); len(got) != 2 || got[0] != netip.MustParseAddr("172.17.0.9") {
		t.Errorf("containers %v", got)
	}
	n1, _ := store.View().Node("n1")
	fixture.Apply(t, store, 100, fsm.SetNodeStatus{ID: "n1", Seen: n1.Index, Status: fsm.NodeDead})
	if got := fmt.Sprint(fw.peerAddrs()); got != "[10.0.0.1 10.0.0.2]" {
		t.Errorf("peers while one is dead, which may come back: %s", got)
	}
	n1, _ = store.View().Node("n1")
	fixture.Apply(t, store, 101, fsm.SetNodeStatus{ID: "n1", Seen: n1.Index, Status: fsm.NodeLeft})
	if got := fmt.Sprint(fw.peerAddrs()); got != "[10.0.0.2]" {
		t.Errorf("peers after one has left: %s", got)
	}
	c := Config{ProxyAddr: ":8080", TLSAddr: ":443", APIAddr: "10.0.0.2:8480", RaftAddr: "10.0.0.2:7481", GossipAddr: "10.0.0.2:7482"}
	if got := fmt.Sprint(c.daemonPorts()); got != "[8080 443 8480 7481 7482]" {
		t.Errorf("the daemon's own ports: %s", got)
	}
}

// Open ports are reported, except with --firewall off or on a loopback address.
func TestOpenContainerPortsAreReported(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	for name, c := range map[string]struct {
		addr      string
		off, want bool
	}{
		"enabled":  {"10.0.0.2", false, true},
		"off":      {"10.0.0.2", true, false},
		"loopback": {"127.0.0.2", false, false},
	} {
		var log bytes.Buffer
		logger := slog.New(slog.NewTextHandler(&log, nil))
		store := fixture.NewStore(t)
		identity := datadir.NewIdentityStore(nil, store.Poke)
		fw := &firewallSync{cfg: Config{NodeID: "n2", Addr: c.addr, FirewallOff: c.off, Logger: logger}, identity: identity, views: &cluster.Views{Self: "n2", Store: store}, log: logger}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- fw.Run(ctx) }()
		if fw.Impairments() != nil {
			t.Errorf("%s: impaired before the node is in a cluster", name)
		}
		identity.Restore(datadir.Identity{ClusterID: "c"})
		if c.want {
			testutil.WaitFor(t, "the open ports are reported", func() bool { return len(fw.Impairments()) > 0 })
		}
		cancel()
		if err := <-done; err != nil {
			t.Errorf("%s: %v", name, err)
		}
		got := fw.Impairments()
		if (len(got) == 1) != c.want || c.want && !strings.Contains(got[0].Reason, "container ports 8000-8999 are open to anyone who can reach 10.0.0.2: not installed") {
			t.Errorf("%s: %+v\n%s", name, got, log.String())
		}
		fw.Remove()
	}
}

func TestMetadataServiceIsBlockedByDefault(t *testing.T) {
	for _, addr := range []string{"169.254.169.254", "fd00:ec2::254", "100.100.100.200"} {
		if blocked := (Config{}).blockedAddrs(); !slices.Contains(blocked, netip.MustParseAddr(addr)) {
			t.Errorf("blocked by default: %v, want %s too", blocked, addr)
		}
	}
	if blocked := (Config{AllowMetadata: true}).blockedAddrs(); len(blocked) > 0 {
		t.Errorf("--allow-metadata: %v is blocked", blocked)
	}
}

func TestFirewallBlocksANodeThatMissedWireGuard(t *testing.T) {
	store := fixture.NewStore(t)
	fw := &firewallSync{cfg: Config{NodeID: "n2"}, views: &cluster.Views{Self: "n2", Store: store}}
	report := func(n string) fsm.Command {
		return fsm.ReportWireGuard{Node: "n" + n, BindAddr: "10.0.0." + n, PublicKey: n + strings.Repeat("A", 42) + "=", Ready: true}
	}
	n1, _ := store.View().Node("n1")
	on, off := fsm.SetWireGuard{Mode: fsm.WireGuardOn}, fsm.SetWireGuard{Mode: fsm.WireGuardOff}
	for i, step := range []struct {
		command fsm.Command
		allowed bool
	}{
		{fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}, true},
		{fsm.SetNodeStatus{ID: "n1", Seen: n1.Index, Status: fsm.NodeDead}, true},
		{on, true}, {report("2"), false}, {report("1"), true},
		{off, true}, {on, true}, {report("2"), false}, {off, true},
	} {
		fixture.Apply(t, store, store.View().Applied+1, step.command)
		if got := fw.peerAddrs(); slices.Contains(got, netip.MustParseAddr("10.0.0.1")) != step.allowed {
			t.Errorf("step %d: peers = %v, want n1's own address allowed: %t", i, got, step.allowed)
		}
	}
}
