package firewall

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

const (
	closedGateway = "172.16.5.1"
	closedAddr    = "172.16.5.2"
	ownService    = "169.254.32.2"
	otherService  = "169.254.32.3"
)

// closedNetwork has the host "staging" on a closed bridge, with the rules that Docker gives any network.
type closedNetwork struct {
	*testNetwork
	bridge string
	iso    *Isolation
	exists atomic.Bool // the result of HasClosedNetwork
}

func newClosedNetwork(t *testing.T) *closedNetwork {
	subnet := netip.MustParsePrefix("172.16.5.0/24")
	network := &closedNetwork{testNetwork: newTestNetwork(t), bridge: ClosedBridge(testBlock, subnet)}
	for _, args := range []string{"link add BRIDGE type bridge", "addr add " + closedGateway + "/24 dev BRIDGE",
		"link set BRIDGE up", "route add local " + testBlock.String() + " dev lo"} {
		network.ip("node", strings.ReplaceAll(args, "BRIDGE", network.bridge))
	}
	network.attachHost("staging", closedAddr, network.bridge)
	network.ip("staging", "route add default via "+closedGateway)
	network.run("node", strings.ReplaceAll(`*nat
-A POSTROUTING -s 172.16.5.0/24 -o lan0 -j MASQUERADE
-A DOCKER -d 10.77.0.1/32 ! -i BRIDGE -p tcp --dport 8001 -j DNAT --to-destination 172.16.5.2:80
COMMIT
*filter
-A FORWARD -i BRIDGE -j ACCEPT
-A FORWARD -o BRIDGE -j ACCEPT
COMMIT
`, "BRIDGE", network.bridge), "iptables-restore", "--noflush")
	own := parseAddrs(ownService)
	network.iso = &Isolation{Callers: []Caller{{Bridge: network.bridge, Subnet: subnet, Services: own}}, Services: own,
		Nodes: parseAddrs(nodeAddr, neighborAddrs["peer"]), Ports: []uint16{8001}, ClosedPorts: []uint16{8001},
		PublicPorts: []uint16{80, 8080}}
	network.exists.Store(true)
	return network
}

func (network *closedNetwork) newRedirect() *Redirect {
	return NewRedirect(RedirectConfig{
		ServiceRange: testBlock, Listener: netip.MustParseAddrPort("169.254.32.1:7484"), WildcardPort: 80,
		Prepare:   func(context.Context, netip.AddrPort, netip.AddrPort) bool { return false },
		Unready:   func() []netip.AddrPort { return nil },
		Isolation: func() *Isolation { return network.iso }, HasClosedNetwork: network.exists.Load,
		Interval: 100 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
	})
}

// start runs a Redirect on the node, and waits for its first check.
func (network *closedNetwork) start() (r *Redirect, stop func()) {
	r = network.newRedirect()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { network.runIn("node", func() error { r.Run(ctx, nil); return nil }) })
	stop = func() { cancel(); running.Wait() }
	network.t.Cleanup(stop)
	testutil.WaitFor(network.t, "the rules are set", r.Isolating)
	return r, stop
}

func (network *closedNetwork) closeNetworks(r *Redirect) error {
	return network.runIn("node", func() error { return r.CloseNetworks(network.t.Context()) })
}

// countJumps is 3 if all chains are in use.
func (network *closedNetwork) countJumps() int {
	rules := network.run("node", "", "iptables-save") + network.run("node", "", "ip6tables-save")
	return strings.Count(rules, "-j ORCHD-169.254.32.0-OUT")
}

func (network *testNetwork) serveUDP(host, addr string) {
	network.t.Helper()
	var conn net.PacketConn
	network.mustRunIn(host, func() (err error) {
		conn, err = net.ListenPacket("udp", addr)
		return err
	})
	var serving sync.WaitGroup
	network.t.Cleanup(func() { conn.Close(); serving.Wait() })
	serving.Go(func() {
		for {
			_, from, err := conn.ReadFrom(make([]byte, 16))
			if err != nil {
				return
			}
			conn.WriteTo([]byte("hello"), from)
		}
	})
}

// expectUDP sends one datagram. want is nil for a response.
func (network *testNetwork) expectUDP(host, addr string, want error) {
	network.t.Helper()
	err := network.runIn(host, func() error {
		conn, err := net.Dial("udp", addr)
		if err != nil {
			return err
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(openTimeout))
		conn.Write([]byte("hello"))
		_, err = conn.Read(make([]byte, 16))
		return err
	})
	if !errors.Is(err, want) {
		network.t.Errorf("UDP from %s to %s: err = %v, want %v", host, addr, err, want)
	}
}

func TestNothingLeavesAClosedNetwork(t *testing.T) {
	network := newClosedNetwork(t)
	outsider, peer := neighborAddrs["outsider"], neighborAddrs["peer"]
	network.mustRunIn("node", func() error { // by default, only the first six datagrams of a burst get an error
		return os.WriteFile("/proc/sys/net/ipv4/icmp_ratemask", []byte("0"), 0o644)
	})
	for host, addrs := range map[string][]string{
		"node":    {":80", ":22", ownService + ":5432", otherService + ":5432", "169.254.32.1:53"},
		"staging": {":80"}, "container": {":80"}, "peer": {":8080"}, "outsider": {":443"},
	} {
		for _, addr := range addrs {
			network.serve(host, addr)
		}
	}
	tcp := []string{outsider + ":443", peer + ":8080", nodeAddr + ":80", nodeAddr + ":8000", closedGateway + ":80",
		containerAddr + ":80", "169.254.32.1:80", "169.254.32.1:53", otherService + ":5432", otherService + ":80",
		ownService + ":22"}
	udp := map[string]string{outsider + ":53": "outsider", nodeAddr + ":53": "node", ownService + ":123": "node"}
	for _, addr := range tcp {
		network.expectOpen("staging", addr)
	}
	for addr, host := range udp {
		network.serveUDP(host, addr)
		network.expectUDP("staging", addr, nil)
	}
	network.serveUDP("node", ownService+":53")
	check := func() {
		t.Helper()
		for _, addr := range tcp {
			network.expectRefused("staging", addr)
		}
		for addr := range udp {
			network.expectUDP("staging", addr, syscall.ECONNREFUSED)
		}
		network.expectOpen("staging", ownService+":5432")
		network.expectUDP("staging", ownService+":53", nil)
		network.expectOpen("node", closedAddr+":80") // the proxies get their replies
		network.expectOpen("peer", nodeAddr+":8001")
		network.expectOpen("container", outsider+":443")
		network.expectUDP("container", outsider+":53", nil)
	}
	_, stop := network.start()
	check()
	for _, flush := range []string{"iptables -t nat -D PREROUTING -j ORCHD-169.254.32.0-OUT",
		"iptables -t mangle -F FORWARD", "ip6tables -t mangle -F"} {
		network.run("node", "", "sh", "-c", flush)
	}
	testutil.WaitFor(t, "the rules are restored", func() bool { return network.countJumps() == 3 })
	stop() // as while orchd restarts
	check()
}

// One call is enough for a container's first packet, and either table stops what would be forwarded.
func TestClosedNetworkHoldsWithoutTheNATRules(t *testing.T) {
	network := newClosedNetwork(t)
	outside := neighborAddrs["outsider"] + ":443"
	network.serve("outsider", outside)
	network.serve("container", ":80")
	network.expectOpen("staging", outside)
	if err := network.closeNetworks(network.newRedirect()); err != nil {
		t.Fatal(err)
	}
	network.expectRefused("staging", outside)
	network.run("node", "", "iptables", "-t", "nat", "-F", "ORCHD-169.254.32.0-OUT")
	network.expectBlocked("staging", outside)
	network.expectBlocked("staging", nodeAddr+":8000") // Docker translates it
}

func TestClosedNetworkDropsIPv6(t *testing.T) {
	if _, err := os.Stat("/proc/net/if_inet6"); err != nil {
		testutil.NotApplicable(t, "a kernel without IPv6: %v", err)
	}
	network := newClosedNetwork(t)
	network.ip("node", "addr add fd78::1/64 dev "+network.bridge+" nodad")
	network.ip("staging", "addr add fd78::2/64 dev eth0 nodad")
	network.ip("node", "addr add fd79::1/64 dev docker0 nodad")
	network.ip("container", "addr add fd79::2/64 dev eth0 nodad")
	network.serve("node", ":80")
	network.expectOpen("staging", "[fd78::1]:80")
	network.start()
	network.expectBlocked("staging", "[fd78::1]:80")
	network.expectOpen("container", "[fd79::1]:80")
}

func TestCallerOfAllDoesNotReachClosedPorts(t *testing.T) {
	network := newClosedNetwork(t)
	peer := neighborAddrs["peer"]
	network.serve("staging", ":80")
	network.serve("node", nodeAddr+":8001") // as Docker's userland proxy
	network.serve("peer", ":8001")
	network.serve("peer", ":8002")
	network.expectOpen("container", nodeAddr+":8001")
	network.iso.Ports = []uint16{8001, 8002}
	network.iso.Callers = append(network.iso.Callers,
		Caller{Subnet: netip.MustParsePrefix(containerAddr + "/32"), All: true})
	network.start()
	network.expectOpen("container", peer+":8002")
	for _, addr := range []string{nodeAddr + ":8001", peer + ":8001", closedAddr + ":80"} {
		network.expectRefused("container", addr)
	}
}

func TestClosedRulesStayUntilTheLastContainerIsGone(t *testing.T) {
	network := newClosedNetwork(t)
	outside := neighborAddrs["outsider"] + ":443"
	network.serve("outsider", outside)
	removeRedirect := func() error {
		return network.runIn("node", func() error { return RemoveRedirect(t.Context(), testBlock) })
	}
	for name, remove := range map[string]func() error{
		"the node leaves":          removeRedirect,
		"the network is forgotten": func() error { return network.closeNetworks(network.newRedirect()) },
	} {
		network.ip("node", "link set "+network.bridge+" up")
		testutil.WaitFor(t, "the bridge is up", func() bool {
			return strings.Contains(network.run("node", "", "ip", "link", "show", network.bridge), "state UP")
		})
		network.exists.Store(true)
		_, stop := network.start()
		stop()
		network.exists.Store(false)
		remove()
		network.expectRefused("staging", outside)

		network.ip("node", "link set "+network.bridge+" down")
		if err := remove(); err != nil || network.countJumps() != 0 {
			t.Errorf("%s: err = %v, with %d chains in use; want them removed", name, err, network.countJumps())
		}
	}
	err := removeRedirect()
	rules := network.run("node", "", "iptables-save") + network.run("node", "", "ip6tables-save")
	if err != nil || strings.Contains(rules, "ORCHD-") {
		t.Errorf("RemoveRedirect = %v, and leaves:\n%s", err, rules)
	}
}

func TestBrokenIP6TablesFailsOnlyTheRehearsal(t *testing.T) {
	if _, err := os.Stat("/proc/net/if_inet6"); err != nil {
		testutil.NotApplicable(t, "a kernel without IPv6: %v", err)
	}
	network, dir := newClosedNetwork(t), t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "ip6tables-save"), []byte("#!/bin/sh\nexit 1\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for _, exists := range []bool{false, true} {
		network.exists.Store(exists)
		r, stop := network.start()
		if err := network.closeNetworks(r); (err != nil) != exists || r.State().Reason != "" {
			t.Errorf("with a closed network = %t: CloseNetworks = %v, State = %q; want an error only with one, "+
				"and no failure of the other rules", exists, err, r.State().Reason)
		}
		stop()
	}
}
