package e2e

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// cloudNetwork simulates a cloud network with namespaces: machines with two private addresses each,
// a remote client, and a router that maps public addresses to private ones. Packets to a lost
// machine are dropped.
type cloudNetwork struct {
	t              *testing.T
	router, client *netNamespace
	machines       [3]*netNamespace
	mu             sync.Mutex
	natRules       map[string]string // private address by public address
}

// Addresses in a cloudNetwork. They are invisible outside its namespaces.
const (
	clientIP = "192.0.2.10"
	public1  = "198.51.100.1"
	public2  = "198.51.100.2"
)

func privateIP(machine int) string   { return fmt.Sprintf("10.77.0.%d", 11+machine) }
func secondaryIP(machine int) string { return fmt.Sprintf("10.77.0.%d", 111+machine) }

func newCloudNetwork(t *testing.T) *cloudNetwork {
	t.Helper()
	reserved := newNetNamespace(t).ns // also skips the test if namespaces are unavailable
	cn := &cloudNetwork{t: t, natRules: map[string]string{}}
	newNamespace := func(name string) *netNamespace {
		s := &netNamespace{t: t, ns: reserved + "-" + name}
		cn.mustRun("ip", "netns add "+s.ns)
		t.Cleanup(func() { cn.mustRun("ip", "netns del "+s.ns) })
		cn.mustRun("ip", "-n "+s.ns+" link set lo up")
		return s
	}
	cn.router, cn.client = newNamespace("hub"), newNamespace("far")
	connect := func(at *netNamespace, name, addr, gateway string) {
		cn.mustRun("ip", "-n "+cn.router.ns+" link add "+name+" type veth peer name eth0 netns "+at.ns)
		cn.mustRun("ip", "-n "+cn.router.ns+" link set "+name+" up")
		cn.mustRun("ip", "-n "+at.ns+" addr add "+addr+"/24 dev eth0")
		cn.mustRun("ip", "-n "+at.ns+" link set eth0 up")
		cn.mustRun("ip", "-n "+at.ns+" route add default via "+gateway)
	}
	cn.mustRun("ip", "-n "+cn.router.ns+" link add net type bridge")
	cn.mustRun("ip", "-n "+cn.router.ns+" addr add 10.77.0.1/24 dev net")
	cn.mustRun("ip", "-n "+cn.router.ns+" link set net up")
	for i := range cn.machines {
		cn.machines[i] = newNamespace(fmt.Sprint("m", i+1))
		port := fmt.Sprint("m", i+1)
		connect(cn.machines[i], port, privateIP(i), "10.77.0.1")
		cn.mustRun("ip", "-n "+cn.router.ns+" link set "+port+" master net")
		cn.mustRun("ip", "-n "+cn.router.ns+" route add "+secondaryIP(i)+"/32 via "+privateIP(i))
	}
	connect(cn.client, "far", clientIP, "192.0.2.1")
	cn.mustRun("ip", "-n "+cn.router.ns+" addr add 192.0.2.1/24 dev far")
	// The short conntrack timeout lets a retransmitted SYN follow an address that has moved.
	cn.mustRun("ip", "netns exec "+cn.router.ns+" sysctl -qw net.ipv4.ip_forward=1 net.netfilter.nf_conntrack_tcp_timeout_syn_sent=1")
	return cn
}

// mustRun runs a command and fails the test on error.
func (cn *cloudNetwork) mustRun(name, args string) {
	if _, err := runCommand(name, strings.Fields(args)...); err != nil {
		cn.t.Error(err)
	}
}

// mapPublicIP maps a public address to a private one.
func (cn *cloudNetwork) mapPublicIP(public, private string) {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	rule := func(do, to string) {
		cn.mustRun("ip", "netns exec "+cn.router.ns+" iptables -w -t nat "+do+" PREROUTING -d "+public+" -j DNAT --to-destination "+to)
	}
	if was := cn.natRules[public]; was != "" {
		rule("-D", was)
	}
	rule("-A", private)
	cn.natRules[public] = private
}

// loseMachine drops all packets to a machine and kills its node.
func (cn *cloudNetwork) loseMachine(machine int, n *testcluster.Node) {
	cn.mustRun("ip", "netns exec "+cn.machines[machine].ns+" iptables -w -I INPUT ! -i lo -j DROP")
	n.Kill()
}

// forward forwards an address in the namespace to a test server on this machine.
func (nn *netNamespace) forward(listen, to string) {
	nn.t.Helper()
	var l net.Listener
	err := nn.runInside(func() (err error) {
		l, err = net.Listen("tcp", listen)
		return err
	})
	if err != nil {
		nn.t.Fatal(err)
	}
	var open sync.WaitGroup
	nn.t.Cleanup(func() { l.Close() })
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			open.Go(func() {
				defer in.Close()
				out, err := net.Dial("tcp", to)
				if err != nil {
					return
				}
				defer out.Close()
				go func() {
					io.Copy(out, in)
					out.(*net.TCPConn).CloseWrite()
				}()
				io.Copy(in, out)
			})
		}
	}()
}

// etcNetnsMu guards /etc/netns, which exists only while a namespace needs it.
var etcNetnsMu sync.Mutex

// useDNS makes the client's processes use a DNS server, over TCP.
func (cn *cloudNetwork) useDNS(d *testutil.DNS) {
	cn.t.Helper()
	cn.client.forward("127.0.0.1:53", d.Addr)
	dir := filepath.Join("/etc/netns", cn.client.ns) // `ip netns exec` mounts its files in /etc
	etcNetnsMu.Lock()
	defer etcNetnsMu.Unlock()
	err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "resolv.conf"), []byte("nameserver 127.0.0.1\noptions use-vc\n"), 0o644))
	if err != nil {
		cn.t.Fatal(err)
	}
	cn.t.Cleanup(func() {
		etcNetnsMu.Lock()
		defer etcNetnsMu.Unlock()
		os.RemoveAll(dir)
		os.Remove("/etc/netns") // succeeds only if it is empty
	})
}

// addNode configures the orchd of a machine.
func (cn *cloudNetwork) addNode(c *cluster, machine int, id string, flags ...string) *testcluster.Node {
	n := testcluster.AddNode(c.Cluster, id, privateIP(machine))
	n.Wrapper = []string{"ip", "netns", "exec", cn.machines[machine].ns}
	n.ExtraArgs = append([]string{"--metrics-addr=127.0.0.1:7483", "--engine=process"}, flags...)
	return n
}
