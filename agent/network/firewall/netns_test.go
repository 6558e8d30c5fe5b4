package firewall

import (
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// safeBuffer is a log buffer that is safe for concurrent use.
type safeBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *safeBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *safeBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// runningFirewall is a Firewall that runs on the node of a testNetwork.
type runningFirewall struct {
	*Firewall
	peers        atomic.Pointer[[]netip.Addr]
	peersChanged chan struct{}
	log          safeBuffer
	stop         func()
}

// startFirewall starts a firewall and waits until its rules are in place. edit may be nil.
func (network *testNetwork) startFirewall(edit func(*Config), peers ...string) *runningFirewall {
	network.t.Helper()
	fw := &runningFirewall{peersChanged: make(chan struct{}, 1)}
	fw.setPeers(peers...)
	fw.Firewall = testFirewall(network.t, func(c *Config) {
		c.Address, c.Interval = netip.MustParseAddr(nodeAddr), 100*time.Millisecond
		c.Containers = func() []netip.Addr { return parseAddrs(containerAddr) }
		c.PublicPorts, c.Logger = []uint16{8888}, slog.New(slog.NewTextHandler(&fw.log, nil))
		if edit != nil {
			edit(c)
		}
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- network.runIn("node", func() error {
			return fw.Run(ctx, func() []netip.Addr { return *fw.peers.Load() }, fw.peersChanged)
		})
	}()
	fw.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			network.t.Errorf("run: %v", err)
		}
	})
	network.t.Cleanup(fw.stop)
	fw.waitForLog(network.t, "container ports restricted to peers")
	return fw
}

func (f *runningFirewall) setPeers(peers ...string) {
	list := parseAddrs(append(peers, nodeAddr)...)
	f.peers.Store(&list)
}

// waitForLog waits until the log contains line.
func (f *runningFirewall) waitForLog(t *testing.T, line string) {
	t.Helper()
	testutil.WaitFor(t, line, func() bool { return strings.Contains(f.log.String(), line) })
}

// This test sends real packets, both through Docker's DNAT rules, whatever port the container
// listens on, and directly to the host, as for Docker's userland proxy or another process.
func TestOnlyPeersReachContainers(t *testing.T) {
	network := newTestNetwork(t)
	network.serve("container", ":80")
	network.serve("container", ":8000")
	network.serve("node", nodeAddr+":8500") // without DNAT
	network.serve("node", nodeAddr+":8888") // the node's proxy
	network.serve("node", nodeAddr+":7999")
	network.serve("outsider", ":8080")
	inRange := []string{nodeAddr + ":8000", nodeAddr + ":8999", nodeAddr + ":8500"}
	for _, addr := range inRange {
		network.expectOpen("outsider", addr) // reachable before the rules are in place
	}
	for _, host := range []string{"outsider", "peer"} { // these route directly to the container
		network.ip(host, "route add 172.31.77.0/24 via "+nodeAddr)
		network.expectOpen(host, containerAddr+":8000")
	}
	before := network.listFilterTable()

	fw := network.startFirewall(func(c *Config) { c.Interval = time.Hour }, neighborAddrs["peer"]) // only peersChanged triggers another check
	for _, addr := range inRange {
		network.expectOpen("peer", addr)
		network.expectBlocked("outsider", addr)
		network.expectOpen("node", addr)
	}
	network.expectBlocked("outsider", containerAddr+":8000")
	network.expectOpen("peer", containerAddr+":8000")
	network.expectOpen("node", containerAddr+":8000")
	// Other ports, other hosts' ports, and a container's connections to the outside and to its own
	// host are not affected.
	for host, addr := range map[string]string{
		"outsider":  nodeAddr + ":9000",
		"peer":      nodeAddr + ":7999",
		"newcomer":  nodeAddr + ":8888",
		"container": neighborAddrs["outsider"] + ":8080",
	} {
		network.expectOpen(host, addr)
	}
	network.expectOpen("container", nodeAddr+":8500")
	network.expectOpenFrom("node", "127.0.0.1", nodeAddr+":8500") // another local address

	network.expectBlocked("newcomer", nodeAddr+":8000")
	fw.setPeers(neighborAddrs["peer"], neighborAddrs["newcomer"])
	fw.peersChanged <- struct{}{}
	testutil.WaitFor(t, "the new peer is allowed", func() bool { return network.reaches("newcomer", nodeAddr+":8000", blockedTimeout) })
	network.expectOpen("peer", nodeAddr+":8000")
	fw.setPeers(neighborAddrs["newcomer"])
	fw.peersChanged <- struct{}{}
	testutil.WaitFor(t, "the removed peer is blocked", func() bool { return !network.reaches("peer", nodeAddr+":8000", blockedTimeout) })
	network.expectBlocked("outsider", nodeAddr+":8000")
	if s := fw.State(); s.Reason != "" {
		t.Errorf("State().Reason = %s, want none", s.Reason)
	}

	fw.stop()
	network.expectBlocked("outsider", nodeAddr+":8000") // the rules outlive the daemon
	other := testFirewall(t, func(c *Config) { onLoopback(c); c.Node = "n2" })
	network.mustRunIn("node", func() error { return other.Remove(t.Context()) })
	if !strings.Contains(network.listFilterTable(), "-A INPUT -j "+fw.Chain()) {
		t.Error("removing another node's rules removed ours")
	}
	// Remove needs only the cluster ID and the node ID.
	network.mustRunIn("node", func() error { return testFirewall(t, onLoopback).Remove(t.Context()) })
	if after := network.listFilterTable(); withoutCounters(after) != withoutCounters(before) {
		t.Errorf("left behind:\n%s\nbefore:\n%s", after, before)
	}
	network.expectOpen("outsider", nodeAddr+":8000")
	network.mustRunIn("node", func() error { return fw.Remove(t.Context()) }) // Remove is idempotent
}

// Containers cannot reach an address like that of a cloud's metadata service, but the host still
// can.
func TestContainersCannotReachBlockedAddresses(t *testing.T) {
	network := newTestNetwork(t)
	const metadata = "192.0.2.254"
	network.ip("outsider", "addr add "+metadata+"/32 dev eth0")
	network.ip("node", "route add "+metadata+" via "+neighborAddrs["outsider"])
	network.serve("outsider", ":80")
	network.serve("outsider", ":53")
	network.expectOpen("container", metadata+":80")
	network.startFirewall(func(c *Config) { c.BlockedAddrs = parseAddrs(metadata) }, neighborAddrs["peer"])
	network.expectBlocked("container", metadata+":80")
	network.expectOpen("node", metadata+":80")
	network.expectOpen("container", metadata+":53") // some clouds serve DNS there
	network.expectOpen("container", neighborAddrs["outsider"]+":80")
}

// Local containers reach the service discovery range even if the host drops their other traffic.
// Other hosts, including peers, cannot reach it by adding a route.
func TestDiscoveryRangeIsOnlyForLocalContainers(t *testing.T) {
	network := newTestNetwork(t)
	const discoveryAddr = "169.254.32.2:80"
	network.ip("node", "route add local 169.254.32.0/22 dev lo")
	network.serve("node", discoveryAddr)
	for _, host := range []string{"outsider", "peer"} {
		network.ip(host, "route add 169.254.32.0/22 via "+nodeAddr)
		network.expectOpen(host, discoveryAddr) // reachable before the rules are in place
	}
	network.run("node", "*filter\n-A INPUT -i docker0 -j DROP\nCOMMIT\n", "iptables-restore", "--noflush")
	network.expectBlocked("container", discoveryAddr)
	network.startFirewall(func(c *Config) { c.ServiceRange = netip.MustParsePrefix("169.254.32.0/22") }, neighborAddrs["peer"])
	network.expectOpen("container", discoveryAddr)
	network.expectOpen("node", discoveryAddr)
	network.expectBlocked("outsider", discoveryAddr)
	network.expectBlocked("peer", discoveryAddr)
}

// The rules are restored whatever is flushed, and other rules are not added, removed or moved.
func TestFlushedRulesAreRestored(t *testing.T) {
	network := newTestNetwork(t)
	network.serve("container", ":80")
	network.serve("node", nodeAddr+":8500")
	fw := network.startFirewall(nil, neighborAddrs["peer"])
	mine := strings.Count(network.listFilterTable(), fw.Chain())
	for name, flush := range map[string]string{
		"DOCKER-USER":              "*filter\n-F DOCKER-USER\nCOMMIT\n",
		"INPUT":                    "*filter\n-F INPUT\nCOMMIT\n",
		"our chain":                "*filter\n-F CHAIN\nCOMMIT\n",
		"our jumps":                "*filter\n-D INPUT -j CHAIN\n-D DOCKER-USER -j CHAIN\nCOMMIT\n",
		"our chain's last rule":    "*filter\n-D CHAIN 3\nCOMMIT\n",
		"the whole chain":          "*filter\n-D INPUT -j CHAIN\n-D DOCKER-USER -j CHAIN\n-F CHAIN\n-X CHAIN\nCOMMIT\n",
		"a RETURN before our jump": "*filter\n-I DOCKER-USER 1 -j RETURN\nCOMMIT\n",
	} {
		network.expectBlocked("outsider", nodeAddr+":8000")
		times := strings.Count(fw.log.String(), "restored the firewall rules")
		network.run("node", strings.ReplaceAll(flush, "CHAIN", fw.Chain()), "iptables-restore", "--noflush")
		testutil.WaitFor(t, name+": noticed", func() bool { return strings.Count(fw.log.String(), "restored the firewall rules") > times })
		network.expectBlocked("outsider", nodeAddr+":8000")
		network.expectBlocked("outsider", nodeAddr+":8500")
		network.expectOpen("peer", nodeAddr+":8000")
		if n := strings.Count(network.listFilterTable(), fw.Chain()); n != mine {
			t.Errorf("%s: our chain is named %d times, want %d as before:\n%s", name, n, mine, network.listFilterTable())
		}
	}
	network.run("node", "*filter\n-A DOCKER-USER -s 198.51.100.0/24 -j DROP\n-I DOCKER-USER 1 -s 203.0.113.0/24 -j DROP\nCOMMIT\n",
		"iptables-restore", "--noflush")
	theirs := network.run("node", "", "iptables", "-S", "DOCKER-USER")
	times := strings.Count(fw.log.String(), "restored the firewall rules")
	network.run("node", "*filter\n-F "+fw.Chain()+"\nCOMMIT\n", "iptables-restore", "--noflush")
	testutil.WaitFor(t, "noticed", func() bool { return strings.Count(fw.log.String(), "restored the firewall rules") > times })
	if now := network.run("node", "", "iptables", "-S", "DOCKER-USER"); now != theirs {
		t.Errorf("other rules changed:\n%s\nbefore:\n%s", now, theirs)
	}
}

// Our chain is reached from FORWARD until Docker creates its chains, and from DOCKER-USER
// afterwards.
func TestJumpMovesWhenDockerStartsLater(t *testing.T) {
	network := newTestNetwork(t)
	network.serve("container", ":80")
	network.run("node", "", "iptables", "-F", "FORWARD")
	network.run("node", "", "iptables", "-F", "DOCKER-USER")
	network.run("node", "", "iptables", "-X", "DOCKER-USER")
	network.run("node", "", "iptables", "-P", "FORWARD", "ACCEPT")
	network.expectOpen("outsider", nodeAddr+":8000")
	fw := network.startFirewall(nil, neighborAddrs["peer"])
	network.expectBlocked("outsider", nodeAddr+":8000")
	network.expectOpen("peer", nodeAddr+":8000")
	_, filter, _ := strings.Cut(dockerRules, "*filter")
	network.run("node", "*filter"+filter, "iptables-restore", "--noflush")
	testutil.WaitFor(t, "the jump has moved", func() bool {
		return strings.Contains(network.listFilterTable(), "-A DOCKER-USER -j "+fw.Chain()) &&
			!strings.Contains(network.listFilterTable(), "-A FORWARD -j "+fw.Chain())
	})
	network.expectBlocked("outsider", nodeAddr+":8000")
	network.expectOpen("peer", nodeAddr+":8000")
}

// Containers on a bridge other than Config.Bridge cannot reach their own host's ports. Connections
// from peers to them, and from them to other hosts, still work.
func TestContainersOnUnknownBridgeStayReachable(t *testing.T) {
	network := newTestNetwork(t)
	network.serve("container", ":80")
	network.serve("outsider", ":8080")
	network.startFirewall(func(c *Config) { c.Bridge = "other0" }, neighborAddrs["peer"])
	network.expectOpen("peer", nodeAddr+":8000")
	network.expectBlocked("outsider", nodeAddr+":8000")
	network.expectOpen("container", neighborAddrs["outsider"]+":8080")
}

// IPv6 has its own tables, and connections usually arrive through Docker's userland proxy.
func TestIPv6PortsAreProtected(t *testing.T) {
	if _, err := os.Stat("/proc/net/if_inet6"); err != nil {
		testutil.NotApplicable(t, "a kernel without IPv6: %v", err)
	}
	network := newTestNetwork(t)
	const node = "fd77::1"
	network.ip("node", "addr add "+node+"/64 dev lan0 nodad")
	network.ip("peer", "addr add fd77::2/64 dev eth0 nodad")
	network.ip("outsider", "addr add fd77::3/64 dev eth0 nodad")
	network.serve("node", "["+node+"]:8000")
	network.serve("node", nodeAddr+":8500")
	network.expectOpen("outsider", "["+node+"]:8000")
	fw := network.startFirewall(func(c *Config) { c.Address = netip.MustParseAddr(node) }, "fd77::2", neighborAddrs["peer"])
	network.expectBlocked("outsider", "["+node+"]:8000")
	network.expectOpen("peer", "["+node+"]:8000")
	network.expectOpen("outsider", nodeAddr+":8500") // not this node's address
	fw.stop()
	network.mustRunIn("node", func() error { return testFirewall(t, onLoopback).Remove(t.Context()) }) // configured with an address of the other family
	network.expectOpen("outsider", "["+node+"]:8000")
	if left := network.run("node", "", "ip6tables-save", "-t", "filter"); strings.Contains(left, "ORCHD") {
		t.Errorf("left behind:\n%s", left)
	}
}

// withoutCounters removes what differs between two listings of the same rules: the date and the
// counters.
func withoutCounters(listing string) (out string) {
	for line := range strings.Lines(listing) {
		if !strings.HasPrefix(line, "#") {
			line, _, _ = strings.Cut(line, " [")
			out += strings.TrimSpace(line) + "\n"
		}
	}
	return out
}
