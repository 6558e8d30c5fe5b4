package systemd

import (
	"net"
	"os"
	"testing"

	"orch/scripts/testkit/testutil"
)

// An inherited socket is used only for its own address and port, and stays open when the listener
// is closed.
func TestListenMatchesInheritedSocketByAddress(t *testing.T) {
	var inherited Sockets
	for _, addr := range []string{"127.0.0.1:0", ":0"} {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		f, err := l.(*net.TCPListener).File()
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		inherited = append(inherited, f)
	}
	port := func(f *os.File) string {
		l, err := net.FileListener(f)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		_, p, _ := net.SplitHostPort(l.Addr().String())
		return p
	}
	one, all := port(inherited[0]), port(inherited[1])
	for _, c := range []struct {
		addr  string
		found bool
	}{
		{"127.0.0.1:" + one, true}, {"127.0.0.2:" + one, false}, {":" + one, false}, {"127.0.0.1:1", false},
		{"127.0.0.9:" + all, true}, {":" + all, true}, {"[::1]:" + all, true}, {"nonsense", false},
	} {
		for range 2 {
			l, err := inherited.Listen(c.addr)
			if err != nil || (l != nil) != c.found {
				t.Errorf("Listen(%s) = %v, %v", c.addr, l, err)
			}
			if l == nil {
				continue
			}
			conn, err := net.Dial("tcp", l.Addr().String())
			if err != nil {
				t.Fatalf("%s: %v", c.addr, err)
			}
			conn.Close()
			l.Close()
		}
	}
	if l, err := Sockets(nil).Listen("127.0.0.1:80"); l != nil || err != nil {
		t.Errorf("Listen without sockets = %v, %v; want nil, nil", l, err)
	}
}

func TestReleaseClosesAnInheritedPort(t *testing.T) {
	addr := testutil.ReserveAddr()
	first, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	inherited, done, err := Sockets{}.WithListeners(first)
	defer done()
	if first.Close(); err != nil {
		t.Fatal(err)
	}
	l, err := inherited.Listen(addr)
	if err != nil || !inherited.Release(l) {
		t.Fatalf("the port was not released: %v", err)
	}
	again, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatalf("the port is still in use: %v", err)
	}
	defer again.Close()
	next, done, err := inherited.WithListeners(l, again)
	defer done()
	if err != nil || len(next) != 1 || len(next.UnwantedAddrs(addr)) > 0 {
		t.Errorf("a successor gets %d sockets, %v; want only the new one", len(next), err)
	}
}
