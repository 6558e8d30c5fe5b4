package docker

import (
	"fmt"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/docker/docker/api/types/container"
)

// Addresses as the tables print them.
const (
	any4      = "00000000"
	any6      = "00000000000000000000000000000000"
	loopback4 = "0100007F"
	loopback6 = "00000000000000000000000001000000"
	mapped6   = "0000000000000000FFFF00000100007F" // ::ffff:127.0.0.1
	resolver4 = "0B00007F"
)

// fakeNamespace is the directory of one process in a procfs.
type fakeNamespace struct {
	*socketTables
	t testing.TB
}

// newFakeNamespace has empty tables, but counts a socket in each, so that they are read.
func newFakeNamespace(t testing.TB) fakeNamespace {
	n := fakeNamespace{&socketTables{proc: t.TempDir(), pid: 1}, t}
	if err := os.MkdirAll(n.path(""), 0o700); err != nil {
		t.Fatal(err)
	}

	for _, table := range []string{"tcp", "tcp6", "unix"} {
		n.setTable(table)
	}
	n.setCounters(tcpCounters{ipv4: 1, ipv6: 1})
	return n
}

func (n fakeNamespace) write(file, text string) {
	if err := os.WriteFile(n.path(file), []byte(text), 0o600); err != nil {
		n.t.Fatal(err)
	}
}

func (n fakeNamespace) setTable(table string, lines ...string) {
	text := "header\n"
	for _, line := range lines {
		text += line + "\n"
	}
	n.write(table, text)
}

func (n fakeNamespace) setCounters(c tcpCounters) {
	n.write("sockstat", fmt.Sprintf("sockets: used 9\nTCP: inuse %d orphan 0 tw 0 alloc 9 mem 1\n", c.ipv4))
	n.write("sockstat6", fmt.Sprintf("TCP6: inuse %d\n", c.ipv6))
	n.write("snmp", fmt.Sprintf("Tcp: ActiveOpens PassiveOpens CurrEstab\nTcp: %d 0 %d\n", c.opened, c.established))
}

func (n fakeNamespace) wantScope(when string, want listenScope) {
	n.t.Helper()
	if got := n.listenScope(80); got != want {
		n.t.Errorf("%s: scope = %d, want %d", when, got, want)
	}
}

func socketLine(addr string, port int, state string) string {
	return fmt.Sprintf("0: %s:%04X 00000000:0000 %s 0:0 0:0 0 0 0 1", addr, port, state)
}

func listenerLine(addr string, port int) string { return socketLine(addr, port, tcpListen) }

func TestListenScope(t *testing.T) {
	for name, x := range map[string]struct {
		tcp, tcp6 string
		want      listenScope
	}{
		"IPv4":          {listenerLine(loopback4, 80), "", listensOnLoopback},
		"IPv6":          {listenerLine(loopback4, 81), listenerLine(loopback6, 80), listensOnLoopback},
		"mapped IPv4":   {"", listenerLine(mapped6, 80), listensOnLoopback},
		"any address":   {listenerLine(any4, 80), "", listensOnNetwork},
		"both":          {listenerLine(loopback4, 80), listenerLine(any6, 80), listensOnNetwork},
		"another port":  {listenerLine(any4, 81), "", listensNowhere},
		"not listening": {socketLine(loopback4, 80, "06"), "", listensNowhere},
		"unreadable":    {listenerLine(loopback4, 80), listenerLine("?", 80), listensNowhere},
	} {
		n := newFakeNamespace(t)
		n.setTable("tcp", x.tcp)
		n.setTable("tcp6", x.tcp6)
		n.wantScope(name, x.want)
	}
}

func TestKernelWithoutIPv6HasListeners(t *testing.T) {
	n := newFakeNamespace(t)
	n.setTable("tcp", listenerLine(any4, 80))
	for _, file := range []string{"tcp6", "sockstat6"} {
		if err := os.Remove(n.path(file)); err != nil {
			t.Fatal(err)
		}
	}

	n.wantScope("without IPv6", listensOnNetwork)
}

// A table that changes while its counters do not shows whether it was read.
func TestTablesAreReadWhenTheCountersChange(t *testing.T) {
	for name, after := range map[string]tcpCounters{
		"a listener has closed":                    {ipv4: 1, established: 1},
		"a connection has taken its place":         {ipv4: 2, established: 2, opened: 1},
		"a closing connection has taken its place": {ipv4: 2, established: 1, opened: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newFakeNamespace(t)
			n.setCounters(tcpCounters{ipv4: 2, established: 1})
			n.setTable("tcp", listenerLine(any4, 80))
			n.wantScope("at first", listensOnNetwork)

			n.setTable("tcp")
			n.wantScope("with the same counters", listensOnNetwork)

			n.setCounters(after)
			n.wantScope(name, listensNowhere)
		})
	}
}

func TestReplacedListenerIsFoundWithUnchangedCounters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNamespace(t)
		n.setTable("tcp", listenerLine(loopback4, 80))
		n.wantScope("at first", listensOnLoopback)

		n.setTable("tcp", listenerLine(any4, 80))
		time.Sleep(listenersMaxAge)
		n.wantScope("later", listensOnNetwork)
	})
}

func TestTablesOfAClientAreReadOnlyOnceUntilItListens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNamespace(t)
		n.setCounters(tcpCounters{ipv4: 1})
		n.setTable("tcp", listenerLine(resolver4, 40000))
		n.wantScope("at first", listensNowhere)

		n.setTable("tcp", listenerLine(resolver4, 40000), listenerLine(any4, 80))
		n.setCounters(tcpCounters{ipv4: 4, ipv6: 2, established: 5, opened: 1000})
		time.Sleep(time.Hour)
		n.wantScope("with only more connections", listensNowhere)

		n.setCounters(tcpCounters{ipv4: 5, ipv6: 2, established: 5, opened: 1000})
		n.wantScope("with another socket", listensOnNetwork)
	})
}

func TestListenerIsFoundAmongConnections(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	for range 50 {
		conn, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}

	tables := socketTables{proc: "/proc", pid: os.Getpid()}
	if got := tables.listenScope(listener.Addr().(*net.TCPAddr).Port); got != listensOnLoopback {
		t.Errorf("scope = %d, want loopback", got)
	}
}

func FuzzSocketTables(f *testing.F) {
	f.Add("header\n0: 00000000:0050 00000000:0000 0A 0:0 0:0 0 /run/a.sock\n")
	n := newFakeNamespace(f)
	process := n.process(runningContainer("runc", nil))
	process.mounts = []container.MountPoint{{Source: n.proc, Destination: "/run", RW: true}}

	f.Fuzz(func(t *testing.T, text string) {
		for _, table := range []string{"tcp", "udp", "unix"} {
			if err := os.WriteFile(n.path(table), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		n.forgetListeners()
		if found, err := process.hasServerSocket(); found && len(text) < len("\n0 : 0 0A") {
			t.Errorf("hasServerSocket found a server in %q: %v", text, err)
		}
	})
}
