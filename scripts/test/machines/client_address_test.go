package machines_test

import (
	"bufio"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// The ports of testdata/peer. The first is declared, the second is not, and the third has client_address: false.
var keptPorts, directPort = []string{"2525", "2526"}, "2527"

// derivedClient stands for 2001:db8:7::/64.
const derivedClient = "254.85.60.193"

// peerLab runs testdata/peer. The test's own process is one client, and the lab's client container another.
type peerLab struct {
	*scenario
	owner *machines.Machine // of the service kept
	plan  string
}

// TestClientAddress checks what a container sees of the clients of its published TCP ports.
func TestClientAddress(t *testing.T) {
	deb := testutil.ProofPackage(t)
	wireguardGo, err := exec.LookPath("wireguard-go")
	if err != nil {
		testutil.Missing(t, "needs wireguard-go: %v", err)
	}

	s := newPeerLab(t, deb)
	if want := "on TCP ports 2525, 2526, the containers now see each client's own address"; !strings.Contains(s.plan, want) {
		t.Errorf("the plan lacks %q:\n%s", want, s.plan)
	}

	s.expectClientsSeen("without WireGuard")
	s.checkLocalClients()
	s.checkDirectConnections()
	s.checkConnectingBack()

	s.listenEverywhere()
	s.checkIPv6Clients()
	s.checkLoadBalancer()

	s.keepConnections("strict rp_filter", func() {
		for _, m := range s.Machines {
			s.runOn(m, "sysctl net.ipv4.conf.all.rp_filter=1 net.ipv4.conf.all.src_valid_mark=1")
		}
	})
	s.keepConnections("a reload", func() {
		for _, m := range s.Machines {
			s.runOn(m, "systemctl reload orchd")
		}
	})
	s.checkOwnerAway()

	for _, m := range s.Machines {
		s.must(machines.CopyFile(s.ctx, wireguardGo, m.Name, "/usr/bin/wireguard-go"))
	}
	s.keepConnections("WireGuard", func() { s.runOn(s.owner, "orchctl wireguard on") })
	s.checkConnectingBack()

	s.keepConnections("a flush", func() {
		s.runOn(s.owner, `for table in filter nat mangle; do iptables -t $table -F; iptables -t $table -X; done
ip rule del priority 88; ip rule del priority 89`)
	})
}

func newPeerLab(t *testing.T, deb string) *peerLab {
	s := &peerLab{scenario: newScenario(t, deb)}
	binary := t.TempDir() + "/peer"
	build := exec.CommandContext(s.ctx, "go", "build", "-o", binary, "./testdata/peer")
	build.Env = testutil.StaticBuildEnv()
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	s.waitForCluster()
	first := s.Machines[0]
	s.shell(`tar -cC scripts/test/machines/testdata peer | docker exec -i $0 tar -xC /opt`, first.Name)
	s.must(machines.CopyFile(s.ctx, binary, first.Name, "/opt/peer/peer"))
	s.must(machines.CopyFile(s.ctx, binary, s.Client, "/peer"))
	s.shell(`docker exec -d $0 /peer 113`, s.Client)

	plan := s.output(first, "cd /opt/peer; orchctl project create peer; orchctl apply --yes --wait 10m 2>&1")
	t.Log(plan)
	s.plan, s.owner = strings.Join(strings.Fields(plan), " "), s.ownerOf("peer-kept")
	s.waitForPorts()
	return s
}

func (s *peerLab) ownerOf(service string) *machines.Machine {
	node := s.rows(s.Machines[0], service)[0].Node
	return s.Machines[slices.IndexFunc(s.Machines, func(m *machines.Machine) bool { return m.Instance == node })]
}

func (s *peerLab) waitForPorts() {
	for _, m := range s.Machines {
		for _, port := range append([]string{directPort}, keptPorts...) {
			s.waitFor(func() error {
				_, err := s.tryAsk(s.Client, m.IP, port, "who")
				return err
			})
		}
	}
}

// tryAsk sends a line from a container of the lab, and returns the response.
func (s *peerLab) tryAsk(from, host, port, line string) (string, error) {
	const script = `exec 3<>/dev/tcp/$0/$1 && echo "$2" >&3 && read -t 90 response <&3 && echo $response`
	return testcluster.Docker(s.ctx, "exec", from, "bash", "-c", script, host, port, line)
}

func (s *peerLab) ask(from, host, port, line string) string {
	s.t.Helper()
	response, err := s.tryAsk(from, host, port, line)
	if err != nil {
		s.t.Fatalf("%s to %s port %s: %v", from, host, port, err)
	}
	return response
}

// expectSeen connects from a container of the lab to both ports of a host.
func (s *peerLab) expectSeen(from, host, want string) {
	s.t.Helper()
	for _, port := range keptPorts {
		if got := s.ask(from, host, port, "who"); got != want {
			s.t.Errorf("%s to %s port %s: the container saw %s, want %s", from, host, port, got, want)
		}
	}
}

func (s *peerLab) clientIP() string {
	return s.shell(`docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' $0`, s.Client)
}

// expectClientsSeen connects to every node, from outside and from every node.
func (s *peerLab) expectClientsSeen(when string) {
	s.t.Helper()
	client := s.clientIP()
	for _, to := range s.Machines {
		s.expectSeen(s.Client, to.IP, client)
		for _, from := range s.Machines {
			s.expectSeen(from.Name, to.IP, from.IP)
		}
	}
	s.logProgress(when + ": the container sees its clients")
}

// checkLocalClients connects from the network of a container, to its own node.
func (s *peerLab) checkLocalClients() {
	const inspect = "docker inspect -f '%s' $(docker ps -q --filter label=orch.service=%s)"
	gateway := s.output(s.owner, fmt.Sprintf(inspect, "{{range .NetworkSettings.Networks}}{{.Gateway}}{{end}}", "peer-kept"))
	for _, service := range []string{"peer-kept", "peer-direct"} {
		m := s.ownerOf(service)
		namespace := s.output(m, fmt.Sprintf(inspect, "{{.NetworkSettings.SandboxKey}}", service))
		got := s.output(m, fmt.Sprintf(`nsenter --net=%s bash -c 'exec 3<>/dev/tcp/%s/%s; echo who >&3; head -1 <&3'`,
			namespace, m.IP, keptPorts[0]))
		if got != gateway {
			s.t.Errorf("from %s: the container saw %s, want its gateway %s", service, got, gateway)
		}
	}
}

func (s *peerLab) checkDirectConnections() {
	for _, m := range s.ownerOf("peer-direct").Others() {
		if got := s.ask(s.Client, m.IP, directPort, "who"); got != m.IP {
			s.t.Errorf("with client_address: false, the container saw %s, want the node %s", got, m.IP)
		}
	}
}

// checkConnectingBack does what an ident query or active FTP does.
func (s *peerLab) checkConnectingBack() {
	for _, m := range s.Machines {
		if got := s.ask(s.Client, m.IP, keptPorts[0], "back 113"); got != s.owner.IP {
			s.t.Errorf("through %s: the client saw %q, want the container's node %s", m.Name, got, s.owner.IP)
		}
	}
}

// listenEverywhere opens the published ports on all addresses, and makes the test's process a load balancer.
func (s *peerLab) listenEverywhere() {
	for _, m := range s.Machines {
		s.runOn(m, fmt.Sprintf(`sed -i '/^ORCHD_OPTS/s/"$/ --listen-all --proxy-addr :80 --proxy-protocol-from %s"/' /etc/default/orchd
systemctl restart orchd`, s.hostIP()))
		s.waitForCluster()
	}
	s.waitForPorts()
}

// checkIPv6Clients gives each machine an address of one /64, so all appear as the same client of the others.
func (s *peerLab) checkIPv6Clients() {
	address := func(i int) string { return fmt.Sprint("2001:db8:7::", i+1) }
	for i, m := range s.Machines {
		s.runOn(m, "sysctl net.ipv6.conf.eth0.disable_ipv6=0\nip addr add "+address(i)+"/64 dev eth0 nodad")
	}
	for i, from := range s.Machines {
		for j := range s.Machines {
			if i != j {
				s.expectSeen(from.Name, address(j), derivedClient)
			}
		}
	}
	s.logProgress("IPv6 clients have a reserved address")
}

// checkLoadBalancer also announces addresses that must not make a client look local.
func (s *peerLab) checkLoadBalancer() {
	for header, want := range map[string]string{
		"TCP4 203.0.113.7 192.0.2.1":      "203.0.113.7/32",
		"TCP6 2001:db8:7::99 2001:db8::1": derivedClient + "/32",
		"TCP4 127.0.0.1 192.0.2.1":        "240.0.0.0/4",
	} {
		for _, conn := range s.dialAll() {
			got := conn.ask("PROXY " + header + " 1234 25\r\nwho")
			if a, _ := netip.ParseAddr(got); !netip.MustParsePrefix(want).Contains(a) {
				s.t.Errorf("%s through %s: the container saw %s, want %s", header, conn.RemoteAddr(), got, want)
			}
		}
	}
	s.logProgress("a load balancer's clients are seen")
}

// checkOwnerAway connects while the container runs without its orchd.
func (s *peerLab) checkOwnerAway() {
	s.runOn(s.owner, "systemctl stop orchd")
	var waiting []peerConn
	for _, port := range keptPorts {
		conn := s.dial(s.owner.Others()[0].IP, port)
		fmt.Fprintln(conn, "who")
		waiting = append(waiting, conn)
	}

	s.runOn(s.owner, "sleep 5\nsystemctl start orchd") // longer than --hold
	for _, conn := range waiting {
		if got := conn.readLine(); got != s.hostIP() {
			s.t.Errorf("%s, while orchd was away: the container saw %s, want %s", conn.RemoteAddr(), got, s.hostIP())
		}
	}
	s.waitForCluster()
	s.waitForPorts()
	s.logProgress("connections have waited for the container's orchd")
}

// keepConnections checks new connections at once after a change, and those that were open during it.
func (s *peerLab) keepConnections(name string, change func()) {
	open := s.dialAll()
	checkOpen := func() {
		for _, conn := range open {
			if got := conn.ask("who"); got != s.hostIP() {
				s.t.Errorf("%s, around %s: the container saw %s, want %s", conn.RemoteAddr(), name, got, s.hostIP())
			}
		}
	}

	checkOpen()
	change()
	s.expectClientsSeen("after " + name)
	checkOpen()
}

// peerConn is a connection of the test's process to testdata/peer.
type peerConn struct {
	net.Conn
	responses *bufio.Reader
}

func (s *peerLab) dial(host, port string) peerConn {
	conn, err := (&net.Dialer{}).DialContext(s.ctx, "tcp", net.JoinHostPort(host, port))
	s.must(err)
	s.t.Cleanup(func() { conn.Close() })
	return peerConn{conn, bufio.NewReader(conn)}
}

func (s *peerLab) dialAll() (conns []peerConn) {
	for _, m := range s.Machines {
		for _, port := range keptPorts {
			conns = append(conns, s.dial(m.IP, port))
		}
	}
	return conns
}

func (c peerConn) ask(line string) string {
	fmt.Fprintln(c, line)
	return c.readLine()
}

// readLine returns the text of an error instead, which no caller expects.
func (c peerConn) readLine() string {
	c.SetDeadline(time.Now().Add(90 * time.Second))
	line, err := c.responses.ReadString('\n')
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(line)
}
