package firewall

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

// Addresses in a testNetwork. They are not visible outside its namespaces.
const (
	nodeAddr      = "10.77.0.1"
	containerAddr = "172.31.77.2"
)

// testNetwork is a node, a container on it and neighboring hosts, each in its own network
// namespace. The node has the rules that Docker creates for published ports.
type testNetwork struct {
	t     *testing.T
	hosts map[string]string // name to namespace
}

// neighborAddrs maps the other hosts to their addresses on the node's network.
var neighborAddrs = map[string]string{"peer": "10.77.0.2", "outsider": "10.77.0.3", "newcomer": "10.77.0.4"}

// dockerRules are the rules that Docker 20.10 creates for a container with published ports.
const dockerRules = `*nat
:DOCKER - [0:0]
-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER
-A OUTPUT ! -d 127.0.0.0/8 -m addrtype --dst-type LOCAL -j DOCKER
-A POSTROUTING -s 172.31.77.0/24 ! -o docker0 -j MASQUERADE
-A DOCKER -i docker0 -j RETURN
-A DOCKER -d 10.77.0.1/32 ! -i docker0 -p tcp -m tcp --dport 8000 -j DNAT --to-destination 172.31.77.2:80
-A DOCKER -d 10.77.0.1/32 ! -i docker0 -p tcp -m tcp --dport 8999 -j DNAT --to-destination 172.31.77.2:80
-A DOCKER -d 10.77.0.1/32 ! -i docker0 -p tcp -m tcp --dport 9000 -j DNAT --to-destination 172.31.77.2:8000
COMMIT
*filter
:INPUT ACCEPT [0:0]
:FORWARD DROP [0:0]
:DOCKER-USER - [0:0]
-A FORWARD -j DOCKER-USER
-A FORWARD -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A FORWARD -o docker0 -j ACCEPT
-A FORWARD -i docker0 ! -o docker0 -j ACCEPT
-A FORWARD -i docker0 -o docker0 -j ACCEPT
-A DOCKER-USER -s 198.51.100.0/24 -j DROP
-A DOCKER-USER -j RETURN
COMMIT
`

// newTestNetwork skips the test if namespaces cannot be created, except in CI.
func newTestNetwork(t *testing.T) *testNetwork {
	t.Helper()
	testutil.SlowTier(t)
	network := &testNetwork{t: t, hosts: map[string]string{}}
	need := func(err error) {
		if err == nil {
			return
		}
		testutil.Missing(t, "needs root, iproute2 and iptables: %v", err)
	}
	if os.Geteuid() != 0 {
		need(errors.New("not root"))
	}
	for _, c := range []string{"ip", "iptables-save", "iptables-restore", "ip6tables-save"} {
		_, err := exec.LookPath(c)
		need(err)
	}
	names := []string{"node", "container", "staging"}
	for name := range neighborAddrs {
		names = append(names, name)
	}
	for _, name := range names {
		ns := fmt.Sprintf("orchfw-%d-%s-%d", os.Getpid(), name, time.Now().UnixNano()%1e6)
		_, err := runCommand("", "ip", "netns", "add", ns)
		need(err)
		network.hosts[name] = ns
		t.Cleanup(func() {
			if _, err := runCommand("", "ip", "netns", "del", ns); err != nil {
				t.Error(err)
			}
		})
	}
	network.createLinks()
	return network
}

// createLinks creates one bridge for the node's network and one for its containers.
func (network *testNetwork) createLinks() {
	network.ip("node", "link set lo up")
	for bridge, addr := range map[string]string{"lan0": nodeAddr, "docker0": "172.31.77.1"} {
		network.ip("node", "link add "+bridge+" type bridge")
		network.ip("node", "addr add "+addr+"/24 dev "+bridge)
		network.ip("node", "link set "+bridge+" up")
	}
	for name, addr := range neighborAddrs {
		network.attachHost(name, addr, "lan0")
	}
	network.attachHost("container", containerAddr, "docker0")
	network.ip("container", "route add default via 172.31.77.1")
	network.mustRunIn("node", func() error { // the setting applies to this thread's namespace
		return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o644)
	})
	network.run("node", dockerRules, "iptables-restore")
}

// attachHost connects a host to a bridge of the node.
func (network *testNetwork) attachHost(name, addr, bridge string) {
	network.ip("node", fmt.Sprintf("link add to-%s type veth peer name eth0 netns %s", name, network.hosts[name]))
	network.ip("node", fmt.Sprintf("link set to-%s master %s up", name, bridge))
	network.ip(name, "link set lo up")
	network.ip(name, "addr add "+addr+"/24 dev eth0")
	network.ip(name, "link set eth0 up")
}

func (network *testNetwork) ip(host, args string) {
	network.t.Helper()
	network.run(host, "", "ip", strings.Fields(args)...)
}

// run runs a command on a host and returns its output.
func (network *testNetwork) run(host, stdin, name string, args ...string) (out string) {
	network.t.Helper()
	network.mustRunIn(host, func() (err error) {
		out, err = runCommand(stdin, name, args...)
		return err
	})
	return out
}

func runCommand(stdin, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// mustRunIn calls f on a thread in a host's namespace, so the sockets and processes that f creates
// are in that namespace too. The thread stays locked, so it exits with the goroutine.
func (network *testNetwork) mustRunIn(host string, f func() error) {
	network.t.Helper()
	if err := network.runIn(host, f); err != nil {
		network.t.Fatalf("on %s: %v", host, err)
	}
}

func (network *testNetwork) runIn(host string, f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		ns, err := os.Open(filepath.Join("/run/netns", network.hosts[host]))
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

// serve accepts connections on a host's address and writes a greeting to each.
func (network *testNetwork) serve(host, addr string) {
	network.t.Helper()
	var l net.Listener
	network.mustRunIn(host, func() (err error) {
		l, err = net.Listen("tcp", addr)
		return err
	})
	done := make(chan struct{})
	network.t.Cleanup(func() { l.Close(); <-done })
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			io.WriteString(c, "hello")
			c.Close()
		}
	}()
}

// How long to wait for a response before a port counts as blocked. The timeout is long for a port
// that should be open, because the host may be busy. It is short for a port that should be blocked,
// because every such check waits for all of it.
const (
	openTimeout    = 10 * time.Second
	blockedTimeout = 300 * time.Millisecond
)

// reaches reports whether a host gets a response from addr within the given time.
func (network *testNetwork) reaches(host, addr string, within time.Duration) bool {
	network.t.Helper()
	return network.reachesFrom(host, "", addr, within)
}

// reachesFrom is like reaches, but connects from the given source address if that is not empty.
func (network *testNetwork) reachesFrom(host, from, addr string, within time.Duration) bool {
	network.t.Helper()
	err := network.runIn(host, func() error {
		d := net.Dialer{Timeout: within}
		if from != "" {
			d.LocalAddr = &net.TCPAddr{IP: net.ParseIP(from)}
		}
		c, err := d.Dial("tcp", addr)
		if err != nil {
			return err
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(within))
		_, err = io.ReadFull(c, make([]byte, len("hello")))
		return err
	})
	return err == nil
}

// expectOpen fails the test unless the host can reach addr.
func (network *testNetwork) expectOpen(host, addr string) {
	network.t.Helper()
	network.expectOpenFrom(host, "", addr)
}

func (network *testNetwork) expectOpenFrom(host, from, addr string) {
	network.t.Helper()
	if !network.reachesFrom(host, from, addr, openTimeout) {
		network.t.Errorf("%s cannot reach %s %s", host, addr, from)
	}
}

// expectBlocked fails the test if the host can reach addr.
func (network *testNetwork) expectBlocked(host, addr string) {
	network.t.Helper()
	if network.reaches(host, addr, blockedTimeout) {
		network.t.Errorf("%s reaches %s, want it to be blocked", host, addr)
	}
}

// listFilterTable returns the node's filter table.
func (network *testNetwork) listFilterTable() string {
	return network.run("node", "", "iptables-save", "-t", "filter")
}
