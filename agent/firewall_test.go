package agent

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
	"orch/agent/datadir"
	"orch/fsm"
	"orch/scripts/testutil"
)

func TestFirewallAllowsPeers(t *testing.T) {
	store := newTestStore(t)
	identity := datadir.NewIdentityStore(nil, store.Poke)
	fw := &firewallSync{cfg: Config{NodeID: "n2", Addr: "10.0.0.2"}, identity: identity, views: &cluster.Views{Self: "n2", Store: store}}
	if got := fmt.Sprint(fw.peerAddrs()); got != "[10.0.0.1 10.0.0.2]" {
		t.Errorf("peers %s", got)
	}
	if got := fw.containerAddrs(); len(got) != 2 || got[0] != netip.MustParseAddr("172.17.0.9") {
		t.Errorf("containers %v", got)
	}
	n1, _ := store.View().Node("n1")
	applyCommand(t, store, 100, fsm.SetNodeStatus{ID: "n1", Seen: n1.Index, Status: fsm.NodeDead})
	if got := fmt.Sprint(fw.peerAddrs()); got != "[10.0.0.1 10.0.0.2]" {
		t.Errorf("peers while one is dead, which may come back: %s", got)
	}
	n1, _ = store.View().Node("n1")
	applyCommand(t, store, 101, fsm.SetNodeStatus{ID: "n1", Seen: n1.Index, Status: fsm.NodeLeft})
	if got := fmt.Sprint(fw.peerAddrs()); got != "[10.0.0.2]" {
		t.Errorf("peers after one has left: %s", got)
	}
	c := Config{Addr: "10.0.0.2", ProxyAddr: ":8080", APIAddr: "10.0.0.2:8480"}.Complete()
	if got := fmt.Sprint(c.daemonPorts()); got != "[8080 443 8480 7481 7482]" {
		t.Errorf("the daemon's own ports: %s", got)
	}
}

// Open ports are reported, except with --firewall off or on a loopback address.
func TestOpenContainerPortsAreReported(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	for name, c := range map[string]struct {
		addr, firewall string
		want           bool
	}{
		"enabled":  {"10.0.0.2", firewallAuto, true},
		"off":      {"10.0.0.2", firewallOff, false},
		"loopback": {"127.0.0.2", firewallAuto, false},
	} {
		var log bytes.Buffer
		logger := slog.New(slog.NewTextHandler(&log, nil))
		store := newTestStore(t)
		identity := datadir.NewIdentityStore(nil, store.Poke)
		fw := &firewallSync{cfg: Config{NodeID: "n2", Addr: c.addr, Firewall: c.firewall, Logger: logger}, identity: identity, views: &cluster.Views{Self: "n2", Store: store}, log: logger}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- fw.run(ctx) }()
		if fw.impairments() != nil {
			t.Errorf("%s: impaired before the node is in a cluster", name)
		}
		identity.Restore(datadir.Identity{ClusterID: "c"})
		if c.want {
			testutil.WaitFor(t, "the open ports are reported", func() bool { return len(fw.impairments()) > 0 })
		}
		cancel()
		if err := <-done; err != nil {
			t.Errorf("%s: %v", name, err)
		}
		got := fw.impairments()
		if (len(got) == 1) != c.want || c.want && !strings.Contains(got[0].Reason, "container ports 8000-8999 are open to anyone who can reach 10.0.0.2: not installed") {
			t.Errorf("%s: %+v\n%s", name, got, log.String())
		}
		fw.remove()
	}
}

func TestMetadataServiceIsBlockedByDefault(t *testing.T) {
	for _, addr := range []string{"169.254.169.254", "fd00:ec2::254", "100.100.100.200"} {
		if blocked := Default().blockedAddrs(); !slices.Contains(blocked, netip.MustParseAddr(addr)) {
			t.Errorf("blocked by default: %v, want %s too", blocked, addr)
		}
	}
	if blocked := (Config{AllowMetadata: true}).blockedAddrs(); len(blocked) > 0 {
		t.Errorf("--allow-metadata: %v is blocked", blocked)
	}
}
