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

	"orch/scripts/local"
)

// safeBuffer is a log that is read while it is written.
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

// runningFirewall is a firewall that runs on the node of a world.
type runningFirewall struct {
	*Firewall
	peers        atomic.Pointer[[]netip.Addr]
	peersChanged chan struct{}
	log          safeBuffer
	stop         func()
}

// startFirewall starts one; edit may be nil.
func (network *testNetwork) startFirewall(edit func(*Config), peers ...string) *runningFirewall {
	network.t.Helper()
	g := &runningFirewall{peersChanged: make(chan struct{}, 1)}
	g.setPeers(peers...)
	g.Firewall = testFirewall(network.t, func(c *Config) {
		c.Address, c.Interval = netip.MustParseAddr(nodeAddr), 100*time.Millisecond
		c.Containers = func() []netip.Addr { return parseAddrs(containerAddr) }
		c.Open, c.Logger = []uint16{8888}, slog.New(slog.NewTextHandler(&g.log, nil))
		if edit != nil {
			edit(c)
		}
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- network.runIn("node", func() error {
			return g.Run(ctx, func() []netip.Addr { return *g.peers.Load() }, g.peersChanged)
		})
	}()
	g.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			network.t.Errorf("run: %v", err)
		}
	})
	network.t.Cleanup(g.stop)
	g.waitForLog(network.t, "container ports answer to peers only")
	return g
}

func (g *runningFirewall) setPeers(peers ...string) {
	list := parseAddrs(append(peers, nodeAddr)...)
	g.peers.Store(&list)
}

// waitForLog waits for a line.
func (g *runningFirewall) waitForLog(t *testing.T, line string) {
	t.Helper()
	local.Until(t, line, func() bool { return strings.Contains(g.log.String(), line) })
}

// TestOnlyPeersReachContainers on real packets: through Docker's redirection, whatever
// port the container listens on itself, and past it, as Docker's userland proxy and a
// plain process are reached.
func TestOnlyPeersReachContainers(t *testing.T) {
	network := newTestNetwork(t)
	network.serve("container", ":80")
	network.serve("container", ":8000")
	network.serve("node", nodeAddr+":8500") // without redirection
	network.serve("node", nodeAddr+":8888") // as its proxy
	network.serve("node", nodeAddr+":7999")
	network.serve("stranger", ":8080")
	inRange := []string{nodeAddr + ":8000", nodeAddr + ":8999", nodeAddr + ":8500"}
	for _, addr := range inRange {
		network.expectOpen("stranger", addr) // it is the rules that shut it out
	}
	for _, host := range []string{"stranger", "peer"} { // who routes to the container himself
		network.ip(host, "route add 172.31.77.0/24 via "+nodeAddr)
		network.expectOpen(host, containerAddr+":8000")
	}
	before := network.listFilterTable()

	g := network.startFirewall(func(c *Config) { c.Interval = time.Hour }, neighborAddrs["peer"]) // so that only a poke makes it look again
	for _, addr := range inRange {
		network.expectOpen("peer", addr)
		network.expectBlocked("stranger", addr)
		network.expectOpen("node", addr)
	}
	network.expectBlocked("stranger", containerAddr+":8000")
	network.expectOpen("peer", containerAddr+":8000")
	network.expectOpen("node", containerAddr+":8000")
	// Other ports, those of others, the way out of a container and the one to its
	// neighbours are nobody's business here.
	for host, addr := range map[string]string{"stranger": nodeAddr + ":9000", "peer": nodeAddr + ":7999", "newcomer": nodeAddr + ":8888", "container": neighborAddrs["stranger"] + ":8080"} {
		network.expectOpen(host, addr)
	}
	network.expectOpen("container", nodeAddr+":8500")
	network.expectOpenFrom("node", "127.0.0.1", nodeAddr+":8500") // another of this machine's own addresses

	network.expectBlocked("newcomer", nodeAddr+":8000")
	g.setPeers(neighborAddrs["peer"], neighborAddrs["newcomer"])
	g.peersChanged <- struct{}{}
	local.Until(t, "the newcomer is let in", func() bool { return network.reaches("newcomer", nodeAddr+":8000", blockedTimeout) })
	network.expectOpen("peer", nodeAddr+":8000")
	g.setPeers(neighborAddrs["newcomer"])
	g.peersChanged <- struct{}{}
	local.Until(t, "the one that left is shut out", func() bool { return !network.reaches("peer", nodeAddr+":8000", blockedTimeout) })
	network.expectBlocked("stranger", nodeAddr+":8000")
	if s := g.State(); s.Reason != "" {
		t.Errorf("state: %s", s.Reason)
	}

	g.stop()
	network.expectBlocked("stranger", nodeAddr+":8000") // the end of the daemon opens nothing
	other := testFirewall(t, func(c *Config) { onLoopback(c); c.Node = "n2" })
	network.mustRunIn("node", func() error { return other.Remove(t.Context()) })
	if !strings.Contains(network.listFilterTable(), "-A INPUT -j "+g.Chain()) {
		t.Error("the rules went with another node's")
	}
	// Who removes them may know the cluster and the node alone.
	network.mustRunIn("node", func() error { return testFirewall(t, onLoopback).Remove(t.Context()) })
	if after := network.listFilterTable(); withoutCounters(after) != withoutCounters(before) {
		t.Errorf("left behind:\n%s\nbefore:\n%s", after, before)
	}
	network.expectOpen("stranger", nodeAddr+":8000")
	network.mustRunIn("node", func() error { return g.Remove(t.Context()) }) // twice is once
}

// TestContainersCannotReachBlockedAddresses: an address as a cloud machine has one for its metadata,
// which the machine itself still reaches.
func TestContainersCannotReachBlockedAddresses(t *testing.T) {
	network := newTestNetwork(t)
	const metadata = "192.0.2.254"
	network.ip("stranger", "addr add "+metadata+"/32 dev eth0")
	network.ip("node", "route add "+metadata+" via "+neighborAddrs["stranger"])
	network.serve("stranger", ":80")
	network.serve("stranger", ":53")
	network.expectOpen("container", metadata+":80")
	network.startFirewall(func(c *Config) { c.Shut = parseAddrs(metadata) }, neighborAddrs["peer"])
	network.expectBlocked("container", metadata+":80")
	network.expectOpen("node", metadata+":80")
	network.expectOpen("container", metadata+":53") // some clouds have their DNS there
	network.expectOpen("container", neighborAddrs["stranger"]+":80")
}

// TestDiscoveryRangeIsOnlyForLocalContainers of this machine, also where it takes nothing else of them: neither a
// stranger nor a peer gets there by a route of his own.
func TestDiscoveryRangeIsOnlyForLocalContainers(t *testing.T) {
	network := newTestNetwork(t)
	const discoveryAddr = "169.254.32.2:80"
	network.ip("node", "route add local 169.254.32.0/22 dev lo")
	network.serve("node", discoveryAddr)
	for _, host := range []string{"stranger", "peer"} {
		network.ip(host, "route add 169.254.32.0/22 via "+nodeAddr)
		network.expectOpen(host, discoveryAddr) // it is the rules that shut it out
	}
	network.run("node", "*filter\n-A INPUT -i docker0 -j DROP\nCOMMIT\n", "iptables-restore", "--noflush")
	network.expectBlocked("container", discoveryAddr)
	network.startFirewall(func(c *Config) { c.Inside = netip.MustParsePrefix("169.254.32.0/22") }, neighborAddrs["peer"])
	network.expectOpen("container", discoveryAddr)
	network.expectOpen("node", discoveryAddr)
	network.expectBlocked("stranger", discoveryAddr)
	network.expectBlocked("peer", discoveryAddr)
}

// TestFlushedRulesAreRestored whatever is flushed, and nothing that is not ours comes,
// goes or moves.
func TestFlushedRulesAreRestored(t *testing.T) {
	network := newTestNetwork(t)
	network.serve("container", ":80")
	network.serve("node", nodeAddr+":8500")
	g := network.startFirewall(nil, neighborAddrs["peer"])
	mine := strings.Count(network.listFilterTable(), g.Chain())
	for name, flush := range map[string]string{
		"DOCKER-USER":       "*filter\n-F DOCKER-USER\nCOMMIT\n",
		"INPUT":             "*filter\n-F INPUT\nCOMMIT\n",
		"our chain":         "*filter\n-F CHAIN\nCOMMIT\n",
		"our jumps":         "*filter\n-D INPUT -j CHAIN\n-D DOCKER-USER -j CHAIN\nCOMMIT\n",
		"our chain's end":   "*filter\n-D CHAIN 3\nCOMMIT\n",
		"the whole chain":   "*filter\n-D INPUT -j CHAIN\n-D DOCKER-USER -j CHAIN\n-F CHAIN\n-X CHAIN\nCOMMIT\n",
		"somebody's answer": "*filter\n-I DOCKER-USER 1 -j RETURN\nCOMMIT\n",
	} {
		network.expectBlocked("stranger", nodeAddr+":8000")
		times := strings.Count(g.log.String(), "in force again")
		network.run("node", strings.ReplaceAll(flush, "CHAIN", g.Chain()), "iptables-restore", "--noflush")
		local.Until(t, name+": noticed", func() bool { return strings.Count(g.log.String(), "in force again") > times })
		network.expectBlocked("stranger", nodeAddr+":8000")
		network.expectBlocked("stranger", nodeAddr+":8500")
		network.expectOpen("peer", nodeAddr+":8000")
		if n := strings.Count(network.listFilterTable(), g.Chain()); n != mine {
			t.Errorf("%s: our chain is named %d times, %d before:\n%s", name, n, mine, network.listFilterTable())
		}
	}
	network.run("node", "*filter\n-A DOCKER-USER -s 198.51.100.0/24 -j DROP\n-I DOCKER-USER 1 -s 203.0.113.0/24 -j DROP\nCOMMIT\n", "iptables-restore", "--noflush")
	theirs := network.run("node", "", "iptables", "-S", "DOCKER-USER")
	times := strings.Count(g.log.String(), "in force again")
	network.run("node", "*filter\n-F "+g.Chain()+"\nCOMMIT\n", "iptables-restore", "--noflush")
	local.Until(t, "noticed", func() bool { return strings.Count(g.log.String(), "in force again") > times })
	if now := network.run("node", "", "iptables", "-S", "DOCKER-USER"); now != theirs {
		t.Errorf("rules of others:\n%s\nbefore:\n%s", now, theirs)
	}
}

// TestJumpMovesWhenDockerStartsLater: until Docker has made its chains ours is reached from FORWARD,
// then from where Docker leaves it alone.
func TestJumpMovesWhenDockerStartsLater(t *testing.T) {
	network := newTestNetwork(t)
	network.serve("container", ":80")
	network.run("node", "", "iptables", "-F", "FORWARD")
	network.run("node", "", "iptables", "-F", "DOCKER-USER")
	network.run("node", "", "iptables", "-X", "DOCKER-USER")
	network.run("node", "", "iptables", "-P", "FORWARD", "ACCEPT")
	network.expectOpen("stranger", nodeAddr+":8000")
	g := network.startFirewall(nil, neighborAddrs["peer"])
	network.expectBlocked("stranger", nodeAddr+":8000")
	network.expectOpen("peer", nodeAddr+":8000")
	_, filter, _ := strings.Cut(dockerRules, "*filter")
	network.run("node", "*filter"+filter, "iptables-restore", "--noflush")
	local.Until(t, "the jump has moved", func() bool {
		return strings.Contains(network.listFilterTable(), "-A DOCKER-USER -j "+g.Chain()) && !strings.Contains(network.listFilterTable(), "-A FORWARD -j "+g.Chain())
	})
	network.expectBlocked("stranger", nodeAddr+":8000")
	network.expectOpen("peer", nodeAddr+":8000")
}

// TestContainersOnUnknownBridgeStayReachable: on a bridge that the rules do not know, containers lose the
// way to their own machine's ports, and nothing else: not what they are asked by peers,
// nor what they ask others.
func TestContainersOnUnknownBridgeStayReachable(t *testing.T) {
	network := newTestNetwork(t)
	network.serve("container", ":80")
	network.serve("stranger", ":8080")
	network.startFirewall(func(c *Config) { c.Bridge = "other0" }, neighborAddrs["peer"])
	network.expectOpen("peer", nodeAddr+":8000")
	network.expectBlocked("stranger", nodeAddr+":8000")
	network.expectOpen("container", neighborAddrs["stranger"]+":8080")
}

// TestIPv6PortsAreProtected is guarded by the tables of its own; there Docker's userland proxy is the
// common way in.
func TestIPv6PortsAreProtected(t *testing.T) {
	if _, err := os.Stat("/proc/net/if_inet6"); err != nil {
		t.Skipf("a kernel without IPv6: %v", err)
	}
	network := newTestNetwork(t)
	const node = "fd77::1"
	network.ip("node", "addr add "+node+"/64 dev lan0 nodad")
	network.ip("peer", "addr add fd77::2/64 dev eth0 nodad")
	network.ip("stranger", "addr add fd77::3/64 dev eth0 nodad")
	network.serve("node", "["+node+"]:8000")
	network.serve("node", nodeAddr+":8500")
	network.expectOpen("stranger", "["+node+"]:8000")
	g := network.startFirewall(func(c *Config) { c.Address = netip.MustParseAddr(node) }, "fd77::2", neighborAddrs["peer"])
	network.expectBlocked("stranger", "["+node+"]:8000")
	network.expectOpen("peer", "["+node+"]:8000")
	network.expectOpen("stranger", nodeAddr+":8500") // not this node's address
	g.stop()
	network.mustRunIn("node", func() error { return testFirewall(t, onLoopback).Remove(t.Context()) }) // an address of the other family
	network.expectOpen("stranger", "["+node+"]:8000")
	if left := network.run("node", "", "ip6tables-save", "-t", "filter"); strings.Contains(left, "ORCHD") {
		t.Errorf("left behind:\n%s", left)
	}
}

// withoutCounters cuts what differs between two listings of the same rules: the date and
// the counters.
func withoutCounters(listing string) (out string) {
	for line := range strings.Lines(listing) {
		if !strings.HasPrefix(line, "#") {
			line, _, _ = strings.Cut(line, " [")
			out += strings.TrimSpace(line) + "\n"
		}
	}
	return out
}
