package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// netNamespace is a network namespace with two addresses, connected to this machine by a veth pair.
// To this machine, connections from it look like those of another machine.
type netNamespace struct {
	t                          *testing.T
	ns                         string
	hostIP, nodeIP, outsiderIP string // this machine's address, and two in the namespace
}

// newNetNamespace creates a namespace. If that is impossible, the test is skipped, or fails in CI.
func newNetNamespace(t *testing.T) *netNamespace {
	t.Helper()
	need := func(err error) {
		if err != nil {
			testutil.Missing(t, "needs root, iproute2, iptables and Docker: %v", err)
		}
	}
	if os.Geteuid() != 0 {
		need(errors.New("not root"))
	}
	if binaries.Engine != "docker" {
		need(errors.New("cannot reach a Docker Engine"))
	}
	for _, name := range []string{"ip", "iptables"} {
		_, err := exec.LookPath(name)
		need(err)
	}
	subnet := testutil.ReserveSubnet()
	tag := strings.ReplaceAll(subnet, ".", "x")
	nn := &netNamespace{t: t, ns: "orche2e-" + tag, hostIP: subnet + ".1", nodeIP: subnet + ".2", outsiderIP: subnet + ".3"}
	_, err := runCommand("ip", "netns", "add", nn.ns)
	need(err)
	t.Cleanup(func() { // also removes the veth pair
		if _, err := runCommand("ip", "netns", "del", nn.ns); err != nil {
			t.Error(err)
		}
	})
	link := "orch" + tag
	for _, args := range []string{
		"link add " + link + " type veth peer name eth0 netns " + nn.ns,
		"addr add " + nn.hostIP + "/24 dev " + link,
		"link set " + link + " up",
		"-n " + nn.ns + " link set lo up",
		"-n " + nn.ns + " addr add " + nn.nodeIP + "/24 dev eth0",
		"-n " + nn.ns + " addr add " + nn.outsiderIP + "/24 dev eth0",
		"-n " + nn.ns + " link set eth0 up",
	} {
		_, err := runCommand("ip", strings.Fields(args)...)
		need(err)
	}
	return nn
}

func runCommand(name string, args ...string) (string, error) {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// runInside calls f on a thread in the namespace, so sockets that f opens belong to it. The thread
// is never unlocked, so it exits with the goroutine.
func (nn *netNamespace) runInside(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		ns, err := os.Open(filepath.Join("/run/netns", nn.ns))
		if err == nil {
			err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET)
			ns.Close()
		}
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

// dial connects from an address in the namespace.
func (nn *netNamespace) dial(from, network, addr string, timeout time.Duration) (c net.Conn, err error) {
	d := net.Dialer{Timeout: timeout, LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	if network == "udp" {
		d.LocalAddr = &net.UDPAddr{IP: net.ParseIP(from)}
	}
	err = nn.runInside(func() error {
		c, err = d.Dial(network, addr)
		return err
	})
	return c, err
}

// connectTimeout is how long to wait before a port counts as closed. It is long for a veth pair.
const connectTimeout = 400 * time.Millisecond

// scanPorts connects to every TCP port of this machine from an address in the namespace and returns
// the open ones.
func (nn *netNamespace) scanPorts(from string) []int {
	nn.t.Helper()
	var mu sync.Mutex
	var open []int
	var next atomic.Int32
	var wg sync.WaitGroup
	for range 64 {
		wg.Go(func() {
			err := nn.runInside(func() error {
				d := net.Dialer{Timeout: connectTimeout, LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
				for p := int(next.Add(1)); p <= 65535; p = int(next.Add(1)) {
					c, err := d.Dial("tcp", net.JoinHostPort(nn.hostIP, strconv.Itoa(p)))
					if err == nil {
						c.Close()
						mu.Lock()
						open = append(open, p)
						mu.Unlock()
					}
				}
				return nil
			})
			if err != nil {
				nn.t.Error(err)
			}
		})
	}
	wg.Wait()
	slices.Sort(open)
	return open
}

// sendRaw sends bytes to a TCP port and returns what it receives within a short deadline.
func (nn *netNamespace) sendRaw(from string, port int, config *tls.Config, payload []byte) []byte {
	nn.t.Helper()
	c, err := nn.dial(from, "tcp", net.JoinHostPort(nn.hostIP, strconv.Itoa(port)), 5*time.Second)
	if err != nil {
		nn.t.Errorf("port %d: %v", port, err)
		return nil
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(2 * time.Second))
	if config != nil {
		c = tls.Client(c, config)
	}
	c.Write(payload)
	b, _ := io.ReadAll(io.LimitReader(c, 4096)) // EOF, a reset and a timeout all mean no response
	return b
}

// checkReachable returns nil if a container's port responds to the given source address.
func (nn *netNamespace) checkReachable(from string, row testcluster.Row, timeout time.Duration) error {
	c, err := nn.dial(from, "tcp", row.Addr, timeout)
	if err != nil {
		return err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(timeout))
	fmt.Fprintf(c, "GET /api/v1/_health HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n", row.Addr)
	b, _ := io.ReadAll(io.LimitReader(c, 4096))
	if !bytes.HasPrefix(b, []byte("HTTP/1.1 200")) {
		return fmt.Errorf("%s responded with %q", row.Addr, b)
	}
	return nil
}

// addNodes configures one node on this machine and its peer in the namespace.
func (nn *netNamespace) addNodes(c *cluster) *testcluster.Node {
	n, peer := testcluster.AddNode(c.Cluster, "n1", nn.hostIP), testcluster.AddNode(c.Cluster, "n2", nn.nodeIP)
	metrics := testutil.ReserveNetwork() + ".1:7483"
	n.ExtraArgs = []string{"--metrics-addr=" + metrics}
	peer.ExtraArgs = []string{"--metrics-addr=127.0.0.1:7483", "--engine=process", "--volume-dir=" + filepath.Join(c.Dir, "beyond")} // Docker publishes ports only outside the namespace
	peer.Wrapper = []string{"ip", "netns", "exec", nn.ns}
	return n
}

// Of all 65,535 ports, only the public one serves a client without a certificate. A container's
// port is reachable only from nodes, even after the firewall rules are flushed.
func TestOnlyPublicPortServesOtherMachines(t *testing.T) {
	runAlone(t, needsHostFirewall)
	nn := newNetNamespace(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	dir, err := os.MkdirTemp("", "e2e")
	if err != nil {
		t.Fatal(err)
	}
	c := newCluster(t, ctx, testcluster.New(binariesFor(t), dir, 0))
	cleanUpCluster(t, c)
	foreign := nn.scanPorts(nn.outsiderIP) // ports that other services have open
	n := nn.addNodes(c)
	path, err := c.WriteSpec("acts", actsSpec(2, 2))
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Up(ctx, path); err != nil {
		t.Fatal(err)
	}
	rows, err := n.WaitHealthy(stepContext(t, ctx, 60*time.Second), 2)
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(rows, func(r testcluster.Row) bool { return r.Node == n.ID })
	if i < 0 {
		t.Fatalf("no container on %s: %+v", n.ID, rows)
	}
	own := rows[i]
	waitUntilFirewalled := func() error {
		return testcluster.Poll(stepContext(t, ctx, 30*time.Second), 100*time.Millisecond, func() error {
			if err := nn.checkReachable(nn.outsiderIP, own, connectTimeout); err == nil {
				return fmt.Errorf("%s is reachable by an outsider", own.Addr)
			}
			return nn.checkReachable(nn.nodeIP, own, 5*time.Second)
		})
	}
	if err := waitUntilFirewalled(); err != nil {
		t.Fatal(err)
	}

	open := slices.DeleteFunc(nn.scanPorts(nn.outsiderIP), func(p int) bool { return slices.Contains(foreign, p) })
	if want := []int{80, 7480, 7481, 7482}; !slices.Equal(open, want) {
		t.Errorf("ports %v accept connections, want %v", open, want)
	}
	nn.checkOutsidersRejected(open)

	for name, flush := range map[string][]string{
		"the chain": {"-F CHAIN"},
		"its jumps": {"-D DOCKER-USER -j CHAIN", "-D INPUT -j CHAIN"},
		"all of it": {"-D DOCKER-USER -j CHAIN", "-D INPUT -j CHAIN", "-F CHAIN", "-X CHAIN"},
	} {
		chain := nn.firewallChain()
		for _, rule := range flush {
			if _, err := runCommand("iptables", append([]string{"-w"}, strings.Fields(strings.ReplaceAll(rule, "CHAIN", chain))...)...); err != nil {
				t.Fatal(err)
			}
		}
		if err := waitUntilFirewalled(); err != nil {
			t.Errorf("after a flush of %s: %v", name, err)
		}
	}
}

// checkOutsidersRejected checks that only the public port responds to an outsider.
func (nn *netNamespace) checkOutsidersRejected(open []int) {
	nn.t.Helper()
	garbage := make([]byte, 2048)
	rand.Read(garbage)
	get := []byte("GET / HTTP/1.1\r\nHost: " + nn.hostIP + "\r\nConnection: close\r\n\r\n")
	for _, port := range open {
		if port == 80 {
			if b := nn.sendRaw(nn.outsiderIP, port, nil, get); !bytes.HasPrefix(b, []byte("HTTP/1.1 ")) {
				nn.t.Errorf("response on the public port = %q, want HTTP", b)
			}
			continue
		}
		for name, payload := range map[string][]byte{"HTTP": get, "noise": garbage, "zeros": make([]byte, 512)} {
			if b := nn.sendRaw(nn.outsiderIP, port, nil, payload); len(b) > 7 { // a TLS alert is 7 bytes
				nn.t.Errorf("port %d responded to %s with %q", port, name, b)
			}
		}
		bare := &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true}
		if b := nn.sendRaw(nn.outsiderIP, port, bare, get); len(b) > 0 {
			nn.t.Errorf("port %d responded without a client certificate: %q", port, b)
		}
	}
	nn.checkGossipIgnoresOutsiders(garbage)
}

// checkGossipIgnoresOutsiders checks that the UDP port does not respond to a sender without the
// key.
func (nn *netNamespace) checkGossipIgnoresOutsiders(garbage []byte) {
	nn.t.Helper()
	c, err := nn.dial(nn.outsiderIP, "udp", nn.hostIP+":7482", time.Second)
	if err != nil {
		nn.t.Error(err)
		return
	}
	defer c.Close()
	ping := []byte{0, 0x82, 0xa5, 'S', 'e', 'q', 'N', 'o', 1, 0xa4, 'N', 'o', 'd', 'e', 0xa2, 'n', '1'}
	for i := range 200 {
		c.Write(append(ping, garbage[:i]...))
		c.Write(garbage[i : i+200])
	}
	c.SetReadDeadline(time.Now().Add(2 * time.Second))
	if k, err := c.Read(make([]byte, 2048)); !errors.Is(err, os.ErrDeadlineExceeded) {
		nn.t.Errorf("gossip responded to an outsider: %d bytes, %v", k, err)
	}
}

// firewallChain returns the iptables chain that protects this machine's address.
func (nn *netNamespace) firewallChain() string {
	nn.t.Helper()
	rules, err := runCommand("iptables", "-w", "-S")
	if err != nil {
		nn.t.Fatal(err)
	}
	m := regexp.MustCompile(`(?m)^-A (ORCHD-\S+) .*` + regexp.QuoteMeta(nn.hostIP) + `\b`).FindStringSubmatch(rules)
	if m == nil {
		nn.t.Fatalf("no chain protects %s:\n%s", nn.hostIP, rules)
	}
	return m[1]
}
