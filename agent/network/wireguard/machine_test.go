package wireguard

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

const echoPort = 8000

// machine is a thread in its own network namespace, with an echo server.
type machine struct {
	*Tunnel
	peer   fsm.WireGuardPeer
	name   string // of its WireGuard interface
	thread int
	calls  chan func()
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (m *machine) run(f func() error) error {
	done := make(chan error)
	m.calls <- func() { done <- f() }
	return <-done
}

func newMachine(t testing.TB, v *fsm.State, addr string) *machine {
	testutil.SlowTier(t)
	id, dir := fmt.Sprint("n", len(v.Nodes)+1), t.TempDir()
	m := &machine{name: InterfaceName(v.ClusterID, id), calls: make(chan func())}
	m.Tunnel = New(Config{Node: id, Dir: dir, BindAddr: netip.MustParseAddr(addr), View: func() *fsm.State { return v }})
	go func() {
		runtime.LockOSThread()
		for call := range m.calls {
			call()
		}
	}()
	t.Cleanup(func() { close(m.calls) })
	if err := m.run(func() error { m.thread = syscall.Gettid(); return syscall.Unshare(syscall.CLONE_NEWNET) }); err != nil {
		testutil.Missing(t, "cannot create a network namespace: %v", err)
	}
	t.Cleanup(func() { must(t, m.run(func() error { return Remove(dir, v.ClusterID, id) })) })
	key, err := loadKey(dir)
	must(t, err)
	v.Nodes = append(v.Nodes, fsm.Node{ID: id, Addr: addr, Status: fsm.NodeAlive})
	m.peer = fsm.WireGuardPeer{Node: id, Number: len(v.Nodes), PublicKey: key.PublicKey().String(), BindAddr: addr}
	v.WireGuard.Peers = append(v.WireGuard.Peers, m.peer)
	return m
}

func namedLink(name string) netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: name}}
}

// newPair connects two machines, whose addresses are prefix followed by 1 and 2.
func newPair(t testing.TB, prefix string) (a, b *machine) {
	v := &fsm.State{ClusterID: rand.Text(), WireGuard: fsm.WireGuard{Mode: fsm.WireGuardOn}}
	a, b = newMachine(t, v, prefix+"1"), newMachine(t, v, prefix+"2")
	attrs := netlink.NewLinkAttrs()
	attrs.Name = "eth0"
	veth := netlink.NewVeth(attrs)
	veth.PeerName, veth.PeerNamespace = "eth0", netlink.NsPid(b.thread)
	must(t, a.run(func() error { return netlink.LinkAdd(veth) }))
	for _, m := range []*machine{a, b} {
		must(t, m.run(func() error {
			addr := &netlink.Addr{IPNet: ipNet(m.cfg.BindAddr, 24), Flags: syscall.IFA_F_NODAD}
			return errors.Join(netlink.LinkSetUp(namedLink("lo")), netlink.LinkSetUp(namedLink("eth0")), netlink.AddrAdd(namedLink("eth0"), addr),
				os.WriteFile("/proc/sys/net/ipv4/conf/all/rp_filter", []byte("1"), 0o600), serveEcho(t))
		}))
		err := m.run(m.configure)
		if errors.Is(err, exec.ErrNotFound) {
			testutil.Missing(t, "%v", err)
		}
		must(t, err)
	}
	a.waitForTunnel(t, b)
	return a, b
}

func serveEcho(t testing.TB) error {
	l, err := net.Listen("tcp", fmt.Sprint(":", echoPort))
	if err != nil {
		return err
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() { io.Copy(c, c); c.Close() }()
		}
	}()
	return nil
}

func (m *machine) configure() error {
	link, err := ensureLink(context.Background(), m.name)
	if err != nil {
		return err
	}
	key, err := loadKey(m.cfg.Dir)
	return errors.Join(err, configureDevice(m.name, key, wantedPeers(m.cfg.View(), m.cfg.Node)), configureLink(link, Addr(m.peer)))
}

func (m *machine) probe(to *machine) error {
	return m.run(func() error { return probe(context.Background(), m.name, to.peer) })
}

func (m *machine) waitForTunnel(t testing.TB, to *machine) {
	t.Helper()
	err := m.probe(to)
	for deadline := time.Now().Add(time.Minute); err != nil && time.Now().Before(deadline); {
		err = m.probe(to)
	}
	must(t, err)
}

func (m *machine) dial(t testing.TB, to netip.Addr) (c net.Conn, err error) {
	err = m.run(func() error {
		c, err = m.Dial(t.Context(), net.Dialer{Timeout: time.Minute}, "tcp", netip.AddrPortFrom(to, echoPort).String())
		return err
	})
	if err == nil {
		t.Cleanup(func() { c.Close() })
	}
	return c, err
}

func echo(t testing.TB, c net.Conn, data []byte) {
	c.SetDeadline(time.Now().Add(time.Minute))
	go c.Write(data)
	_, err := io.CopyN(io.Discard, c, int64(len(data)))
	must(t, err)
}
