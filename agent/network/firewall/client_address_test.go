package firewall

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

const echoAddr = containerAddr + ":80"

// transparentNode is a testNetwork with a TransparentDialer, and a container that tells clients their address.
type transparentNode struct {
	*testNetwork
	dialer *TransparentDialer
	stop   func()
}

func newTransparentNode(t *testing.T) *transparentNode {
	n := &transparentNode{testNetwork: newTestNetwork(t)}
	n.ip("node", "route add default via "+neighborAddrs["outsider"])
	n.echoPeer("container", echoAddr)
	n.dialer = NewTransparentDialer(TransparentConfig{
		ServiceRange: testBlock, Wanted: func() bool { return false },
		IsPeer:   func(a netip.Addr) bool { return a.String() == neighborAddrs["peer"] },
		Interval: 100 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
	})

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { n.runIn("node", func() error { n.dialer.Run(ctx); return nil }) })
	n.stop = func() { cancel(); running.Wait() }
	t.Cleanup(n.stop)
	return n
}

// echoPeer responds to each line with the address of its sender.
func (network *testNetwork) echoPeer(host, addr string) {
	var l net.Listener
	network.mustRunIn(host, func() (err error) {
		l, err = net.Listen("tcp4", addr)
		return err
	})

	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	network.t.Cleanup(func() { cancel(); l.Close(); serving.Wait() })
	serving.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			context.AfterFunc(ctx, func() { c.Close() })
			serving.Go(func() {
				for lines := bufio.NewScanner(c); lines.Scan(); {
					fmt.Fprintln(c, c.RemoteAddr().(*net.TCPAddr).IP)
				}
			})
		}
	})
}

func (n *transparentNode) tryDial(from string, timeout time.Duration) (conn net.Conn, err error) {
	err = n.runIn("node", func() (err error) {
		conn, err = n.dialer.Dial(n.t.Context(), net.Dialer{Timeout: timeout}, netip.MustParseAddr(from), echoAddr)
		return err
	})
	if err == nil {
		n.t.Cleanup(func() { conn.Close() })
	}
	return conn, err
}

// dialFrom repeats its attempt, as the proxy does.
func (n *transparentNode) dialFrom(from string) (conn net.Conn) {
	n.t.Helper()
	testutil.WaitFor(n.t, "the node connects from "+from, func() bool {
		conn, _ = n.tryDial(from, 500*time.Millisecond)
		return conn != nil
	})
	return conn
}

// dialPlainly opens an ordinary connection from a host.
func (n *transparentNode) dialPlainly(host string, d net.Dialer, addr string) (conn net.Conn) {
	n.t.Helper()
	d.Timeout = openTimeout
	n.mustRunIn(host, func() (err error) {
		conn, err = d.Dial("tcp", addr)
		return err
	})
	n.t.Cleanup(func() { conn.Close() })
	return conn
}

func expectSeenAs(t *testing.T, conn net.Conn, want string) {
	t.Helper()
	conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintln(conn)
	if got, err := bufio.NewReader(conn).ReadString('\n'); got != want+"\n" {
		t.Errorf("the server saw %q (%v), want %s", got, err, want)
	}
}

func (network *testNetwork) setSysctl(host, name, value string) {
	network.t.Helper()
	network.mustRunIn(host, func() error { return os.WriteFile("/proc/sys/net/ipv4/"+name, []byte(value), 0o644) })
}

func TestContainerSeesAnyClientOnAStrictHost(t *testing.T) {
	n := newTransparentNode(t)
	if rules := n.run("node", "", "iptables-save"); strings.Contains(rules, "-SRC") {
		t.Errorf("rules before the first client:\n%s", rules)
	}

	n.setSysctl("node", "conf/all/rp_filter", "1")
	n.run("node", "*filter\n:INPUT DROP [0:0]\n-A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT\nCOMMIT\n",
		"iptables-restore", "--noflush")
	for _, validMark := range []string{"0", "1"} {
		n.setSysctl("node", "conf/all/src_valid_mark", validMark)
		for _, client := range []string{"203.0.113.7", "240.0.0.1", "255.255.255.254", neighborAddrs["peer"], nodeAddr} {
			expectSeenAs(t, n.dialFrom(client), client)
		}
	}
}

// A bridge of a project may have a routing table that forbids all but the nodes.
func TestContainerOnAClosedBridgeSeesItsClient(t *testing.T) {
	n := newTransparentNode(t)
	bridge := ClosedBridge(testBlock, netip.MustParsePrefix("172.31.77.0/24"))
	n.ip("node", "link set docker0 down")
	n.ip("node", "link set docker0 name "+bridge+" up")
	n.mustRunIn("node", func() error { return newClosedChains(testBlock).routes.ensure(nil) })

	expectSeenAs(t, n.dialFrom("203.0.113.7"), "203.0.113.7")
}

func TestContainerConnectsBackToItsClient(t *testing.T) {
	n := newTransparentNode(t)
	client := neighborAddrs["outsider"]
	n.echoPeer("outsider", client+":113")

	conn := n.dialFrom(client)
	expectSeenAs(t, n.dialPlainly("container", net.Dialer{}, client+":113"), nodeAddr)
	expectSeenAs(t, conn, client)
}

// Another node also connects to the container through its host port. Here both kernels would choose the same port.
func TestClientThatIsANodeKeepsItsDirectConnection(t *testing.T) {
	n := newTransparentNode(t)
	peer := neighborAddrs["peer"]
	for i, directFirst := range []bool{true, false} {
		port := 50000 + i
		n.setSysctl("node", "ip_local_port_range", fmt.Sprint(port, " ", port))
		d := net.Dialer{LocalAddr: &net.TCPAddr{Port: port}}

		var direct, relayed net.Conn
		if directFirst {
			direct, relayed = n.dialPlainly("peer", d, nodeAddr+":8000"), n.dialFrom(peer)
		} else {
			relayed, direct = n.dialFrom(peer), n.dialPlainly("peer", d, nodeAddr+":8000")
		}
		expectSeenAs(t, direct, peer)
		expectSeenAs(t, relayed, peer)
	}
}

// clientRuleFaults are what other programs do to the rules.
var clientRuleFaults = map[string]string{
	"flushed nat table":    "iptables -t nat -F",
	"flushed mangle table": "iptables -t mangle -F",
	"deleted routing rule": fmt.Sprint("ip rule del priority ", replyRulePriority),
	"flushed routes":       fmt.Sprint("ip route flush table ", newReplyRules(testBlock).table),
	"masquerading of all":  "iptables -t nat -I POSTROUTING -j MASQUERADE",
}

func TestClientRulesAreRepaired(t *testing.T) {
	n := newTransparentNode(t)
	const client = "203.0.113.7"
	open := n.dialFrom(client)
	for name, fault := range clientRuleFaults {
		t.Log(name)
		n.run("node", "", "sh", "-c", fault)
		expectSeenAs(t, open, client)
		expectSeenAs(t, n.dialFrom(client), client)
	}
}

func TestBrokenClientRulesShowNoOtherAddress(t *testing.T) {
	for name, fault := range clientRuleFaults {
		t.Run(name, func(t *testing.T) {
			n := newTransparentNode(t)
			n.dialFrom("203.0.113.7")
			n.stop()

			n.run("node", "", "sh", "-c", fault)
			if _, err := n.tryDial("203.0.113.7", blockedTimeout); err == nil {
				t.Error("the node connected, want a failed handshake")
			}
		})
	}
}

func TestClientRulesAreRemoved(t *testing.T) {
	n := newTransparentNode(t)
	before := n.run("node", "", "ip", "rule")
	n.dialFrom("203.0.113.7")
	n.stop()

	for range 2 {
		n.mustRunIn("node", func() error { return RemoveRedirect(t.Context(), testBlock) })
	}
	if rules := n.run("node", "", "ip", "rule"); rules != before {
		t.Errorf("routing rules:\n%swant\n%s", rules, before)
	}
	left := n.run("node", "", "sh", "-c", "iptables-save; ip -4 route show table all")
	if strings.Contains(left, chainPrefix) || strings.Contains(left, "local default") {
		t.Errorf("left after the removal:\n%s", left)
	}
}
