package e2e

import (
	"errors"
	"fmt"
	"io"
	mrand "math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"orch/scripts/local"
	"orch/scripts/testcluster"
)

// region is a network of a cloud in namespaces of its own: machines with two private addresses
// each, a client far away, and between them a router that leads public addresses to private
// ones. What is sent to a lost machine vanishes.
type region struct {
	t           *testing.T
	hub, client *street
	machines    [3]*street
	mu          sync.Mutex
	leads       map[string]string // private address by public one
}

// Addresses of a region; no other network sees them.
const (
	farAway = "192.0.2.10"
	public1 = "198.51.100.1"
	public2 = "198.51.100.2"
)

func private(machine int) string { return fmt.Sprintf("10.77.0.%d", 11+machine) }
func second(machine int) string  { return fmt.Sprintf("10.77.0.%d", 111+machine) }

func newRegion(t *testing.T) *region {
	t.Helper()
	newStreet(t) // skips where there can be none
	tag := fmt.Sprintf("%04x", mrand.Uint32()&0xffff)
	r := &region{t: t, leads: map[string]string{}}
	space := func(name string) *street {
		s := &street{t: t, ns: "orche2e-" + tag + name}
		r.do("ip", "netns add "+s.ns)
		t.Cleanup(func() { r.do("ip", "netns del "+s.ns) })
		r.do("ip", "-n "+s.ns+" link set lo up")
		return s
	}
	r.hub, r.client = space("hub"), space("far")
	cable := func(at *street, name, addr, gateway string) {
		r.do("ip", "-n "+r.hub.ns+" link add "+name+" type veth peer name eth0 netns "+at.ns)
		r.do("ip", "-n "+r.hub.ns+" link set "+name+" up")
		r.do("ip", "-n "+at.ns+" addr add "+addr+"/24 dev eth0")
		r.do("ip", "-n "+at.ns+" link set eth0 up")
		r.do("ip", "-n "+at.ns+" route add default via "+gateway)
	}
	r.do("ip", "-n "+r.hub.ns+" link add net type bridge")
	r.do("ip", "-n "+r.hub.ns+" addr add 10.77.0.1/24 dev net")
	r.do("ip", "-n "+r.hub.ns+" link set net up")
	for i := range r.machines {
		r.machines[i] = space(fmt.Sprint("m", i+1))
		port := fmt.Sprint("m", i+1)
		cable(r.machines[i], port, private(i), "10.77.0.1")
		r.do("ip", "-n "+r.hub.ns+" link set "+port+" master net")
		r.do("ip", "-n "+r.hub.ns+" route add "+second(i)+"/32 via "+private(i))
	}
	cable(r.client, "far", farAway, "192.0.2.1")
	r.do("ip", "-n "+r.hub.ns+" addr add 192.0.2.1/24 dev far")
	// The second: a packet that is sent again after a move goes where the address is then.
	r.do("ip", "netns exec "+r.hub.ns+" sysctl -qw net.ipv4.ip_forward=1 net.netfilter.nf_conntrack_tcp_timeout_syn_sent=1")
	return r
}

// do runs a command that has to succeed.
func (r *region) do(name, args string) {
	if _, err := command(name, strings.Fields(args)...); err != nil {
		r.t.Error(err)
	}
}

// lead has a public address lead to a private one.
func (r *region) lead(public, private string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	rule := func(do, to string) {
		r.do("ip", "netns exec "+r.hub.ns+" iptables -w -t nat "+do+" PREROUTING -d "+public+" -j DNAT --to-destination "+to)
	}
	if was := r.leads[public]; was != "" {
		rule("-D", was)
	}
	rule("-A", private)
	r.leads[public] = private
}

// lose has a machine answer nothing any more, and ends what runs there.
func (r *region) lose(machine int, n *testcluster.Node) {
	r.do("ip", "netns exec "+r.machines[machine].ns+" iptables -w -I INPUT ! -i lo -j DROP")
	n.Kill()
}

// forward has an address inside a namespace lead to one of this machine: a server of the test.
func (s *street) forward(listen, to string) {
	s.t.Helper()
	var l net.Listener
	err := s.inside(func() (err error) {
		l, err = net.Listen("tcp", listen)
		return err
	})
	if err != nil {
		s.t.Fatal(err)
	}
	var open sync.WaitGroup
	s.t.Cleanup(func() { l.Close() })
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

// etc guards the folder of what namespaces have instead of /etc, which is there while one needs it.
var etc sync.Mutex

// resolves has programs of the client ask a server of names, by TCP.
func (r *region) resolves(d *local.DNS) {
	r.t.Helper()
	r.client.forward("127.0.0.1:53", d.Addr)
	dir := filepath.Join("/etc/netns", r.client.ns) // `ip netns exec` shows it as /etc
	etc.Lock()
	defer etc.Unlock()
	err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "resolv.conf"), []byte("nameserver 127.0.0.1\noptions use-vc\n"), 0o644))
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() {
		etc.Lock()
		defer etc.Unlock()
		os.RemoveAll(dir)
		os.Remove("/etc/netns") // where it is empty
	})
}

// node lays out the orchd of a machine.
func (r *region) node(c *testcluster.Cluster, machine int, id string, flags ...string) *testcluster.Node {
	n := testcluster.AddNode(c, id, private(machine))
	n.Wrapper = []string{"ip", "netns", "exec", r.machines[machine].ns}
	n.ExtraArgs = append([]string{"--metrics-addr=127.0.0.1:7483", "--engine=process"}, flags...)
	return n
}
