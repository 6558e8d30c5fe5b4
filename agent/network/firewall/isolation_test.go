package firewall

import (
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// addStaging attaches the host "staging" to a project's bridge.
func (network *testNetwork) addStaging() Caller {
	subnet := netip.MustParsePrefix("172.16.5.0/24")
	bridge := ProjectBridge(subnet)
	network.ip("node", "link add "+bridge+" type bridge")
	network.ip("node", "addr add 172.16.5.1/24 dev "+bridge)
	network.ip("node", "link set "+bridge+" up")
	network.attachHost("staging", "172.16.5.2", bridge)
	network.ip("staging", "route add default via 172.16.5.1")
	network.run("node", "*nat\n-A POSTROUTING -s 172.16.5.0/24 -o lan0 -j MASQUERADE\nCOMMIT\n*filter\n-A FORWARD -i "+bridge+" -j ACCEPT\n-A FORWARD -o "+
		bridge+" -j ACCEPT\nCOMMIT\n", "iptables-restore", "--noflush")
	return Caller{Bridge: bridge, Subnet: subnet}
}

// Staging has the service address .2 and the port 8001 of the peer. An open project has the address
// .3, and the ports 8000 and 8002. Port 8080 is published.
func TestIsolatedProjectsAreRefusedAtOnce(t *testing.T) {
	network := newTestNetwork(t)
	staging, peer := network.addStaging(), neighborAddrs["peer"]
	network.ip("node", "route add local "+testBlock.String()+" dev lo")
	for host, addrs := range map[string][]string{
		"node": {"169.254.32.2:5432", "169.254.32.3:5432", ":80"}, "container": {":80"}, "staging": {":80"},
		"peer": {":8001", ":8002", ":8080"}, "outsider": {":8001"},
	} {
		for _, addr := range addrs {
			network.serve(host, addr)
		}
	}
	forbidden := map[string][]string{
		"staging":   {"169.254.32.3:5432", "169.254.32.3:80", containerAddr + ":80", nodeAddr + ":8000", peer + ":8001", peer + ":8002"},
		"container": {"172.16.5.2:80", peer + ":8001"},
	}
	for host, addrs := range forbidden {
		for _, addr := range addrs {
			network.expectOpen(host, addr)
		}
	}

	staging.Services = []netip.Addr{netip.MustParseAddr("169.254.32.2")}
	var shared atomic.Bool
	r := NewRedirect(RedirectConfig{
		ServiceRange: testBlock, Listener: netip.MustParseAddrPort("169.254.32.1:7484"), WildcardPort: 80, Logger: slog.New(slog.DiscardHandler),
		Unready: func() []netip.AddrPort { return nil }, Interval: time.Hour,
		Prepare: func(context.Context, netip.AddrPort, netip.AddrPort) bool { return shared.Load() },
		Isolation: func() *Isolation {
			return &Isolation{Callers: []Caller{staging}, Services: staging.Services, Ports: []uint16{8001}, PublicPorts: []uint16{8080},
				Nodes:          []netip.Addr{netip.MustParseAddr(nodeAddr), netip.MustParseAddr(peer)},
				DefaultSubnets: []netip.Prefix{netip.MustParsePrefix("172.31.77.0/24")}}
		},
	})
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { network.runIn("node", func() error { r.Run(ctx, nil); return nil }) })
	stop := func() { cancel(); running.Wait() }
	defer stop()
	testutil.WaitFor(t, "the rules are set", r.Isolating)
	check := func() {
		t.Helper()
		for host, addrs := range forbidden {
			for _, addr := range addrs {
				network.expectRefused(host, addr)
			}
		}
		for _, addr := range []string{"169.254.32.2:5432", peer + ":8080", nodeAddr + ":80", "172.31.77.1:80", neighborAddrs["outsider"] + ":8001"} {
			network.expectOpen("staging", addr)
		}
		network.expectOpen("container", "169.254.32.3:5432")
		network.expectOpen("container", peer+":8002")
	}
	check()
	network.expectRefused("container", "169.254.32.2:5432")
	shared.Store(true) // the state is ahead of the rules
	network.expectOpen("container", "169.254.32.2:5432")
	network.expectOpen("staging", "169.254.32.3:5432")

	stop() // as while orchd restarts
	check()
	network.expectBlocked("container", "169.254.32.2:80")
	network.mustRunIn("node", func() error { return RemoveRedirect(t.Context(), testBlock) })
	if rules := network.run("node", "", "iptables-save"); strings.Contains(rules, "ORCHD-") {
		t.Errorf("rules after RemoveRedirect:\n%s", rules)
	}
}

func TestRulesOfRemovedProjectsAreRemoved(t *testing.T) {
	network := newTestNetwork(t)
	staying := &Isolation{Callers: []Caller{network.addStaging()}, Ports: []uint16{8001}}
	subnet, service := netip.MustParsePrefix("172.16.6.0/24"), []netip.Addr{netip.MustParseAddr("169.254.32.9")}
	withPreview := &Isolation{Services: service, Ports: []uint16{8001, 8002},
		Callers: []Caller{staying.Callers[0], {Bridge: ProjectBridge(subnet), Subnet: subnet, Services: service}}}
	var current atomic.Pointer[Isolation]
	current.Store(staying)
	r := NewRedirect(RedirectConfig{
		ServiceRange: testBlock, Listener: netip.MustParseAddrPort("169.254.32.1:7484"),
		Logger:  slog.New(slog.DiscardHandler),
		Unready: func() []netip.AddrPort { return nil }, Interval: time.Hour, Isolation: current.Load,
		Prepare: func(context.Context, netip.AddrPort, netip.AddrPort) bool { return true },
	})
	ctx, cancel := context.WithCancel(t.Context())
	changed := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { network.runIn("node", func() error { r.Run(ctx, changed); return nil }) })
	defer func() { cancel(); running.Wait() }()
	rulesWith := func(iso *Isolation) string {
		current.Store(iso)
		changed <- struct{}{}
		changed <- struct{}{} // received once the rules are set
		return network.run("node", "", "sh", "-c", "iptables-save | grep '^-A'")
	}
	before := rulesWith(staying)
	if during := rulesWith(withPreview); !strings.Contains(during, "169.254.32.9") {
		t.Fatalf("the rules lack the preview:\n%s", during)
	}
	if after := rulesWith(staying); after != before {
		t.Errorf("rules after the preview:\n%s\nwant:\n%s", after, before)
	}
}

// A neighbor stands in for the metadata service, and 10.77.0.9 for an instance's secondary address.
func TestFirewallCoversProjectBridges(t *testing.T) {
	network := newTestNetwork(t)
	network.addStaging()
	metadata := neighborAddrs["outsider"]
	network.serve("outsider", ":80")
	network.ip("node", "addr add 10.77.0.9/24 dev lan0")
	network.run("node", "*nat\n-I PREROUTING -d 10.77.0.9 -j DNAT --to-destination "+nodeAddr+"\nCOMMIT\n", "iptables-restore", "--noflush")
	network.serve("node", nodeAddr+":8005")
	network.serve("node", nodeAddr+":8080")
	network.expectOpen("staging", metadata+":80")
	network.expectOpen("peer", "10.77.0.9:8005")

	network.startFirewall(func(c *Config) {
		c.BlockedAddrs, c.Isolates = []netip.Addr{netip.MustParseAddr(metadata)}, func() bool { return true }
		c.Published = func() []uint16 { return []uint16{8080} }
	}, neighborAddrs["peer"])
	network.expectBlocked("staging", metadata+":80")
	network.expectBlocked("peer", "10.77.0.9:8005")
	network.expectOpen("peer", nodeAddr+":8005")
	network.expectOpen("outsider", "10.77.0.9:8080")
}
