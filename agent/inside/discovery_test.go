package inside

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// town is a node with services that a test may change. Who comes by a door is told whose it is.
type town struct {
	*Names
	mu       sync.Mutex
	services []Service
	poke     chan struct{}
}

func (o *town) set(services ...Service) {
	o.mu.Lock()
	o.services = services
	o.mu.Unlock()
	select {
	case o.poke <- struct{}{}:
	default:
	}
}

func (o *town) all() []Service {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.services)
}

// settle opens the names of a node whose data folder that is; end stops them, after held has.
func settle(t *testing.T, dataDir string, services ...Service) (o *town, leave, end func()) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("addresses can be made by root only")
	}
	o = &town{services: services, poke: make(chan struct{}, 1)}
	var served sync.WaitGroup
	o.Names = Open(Config{
		Folder: dataDir, Public: "127.0.0.1", Services: o.all, Changed: func() (<-chan struct{}, func()) { return o.poke, func() {} },
		Serve: func(ctx context.Context, l net.Listener, service string) error {
			server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Connection", "close")
				fmt.Fprintf(w, "%q", service)
			})}
			context.AfterFunc(ctx, func() { server.Close() })
			served.Go(func() { server.Serve(l) })
			return nil
		},
		Answer: func(ctx context.Context, _ net.PacketConn, _ net.Listener) error {
			<-ctx.Done()
			return nil
		},
		Logger: slog.New(slog.DiscardHandler),
	})
	if reason, _ := o.State(); reason != "" {
		t.Fatal(reason)
	}
	held, leave := context.WithCancel(context.Background())
	ctx, stop := context.WithCancel(context.Background())
	var ran sync.WaitGroup
	ran.Go(func() {
		if err := o.Run(ctx, held); err != nil {
			t.Error(err)
		}
	})
	end = sync.OnceFunc(func() {
		leave()
		stop()
		ran.Wait()
		served.Wait()
	})
	t.Cleanup(end)
	return o, leave, end
}

func eventually(t *testing.T, f func() error) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); ; <-time.After(10 * time.Millisecond) {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

var visitor = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 5 * time.Second}

// visit says whose door it is.
func visit(addr string) (string, error) {
	resp, err := visitor.Get("http://" + addr)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return string(b), err
}

func opens(t *testing.T, addr, service string) {
	t.Helper()
	eventually(t, func() error {
		got, err := visit(addr)
		if err == nil && got != fmt.Sprintf("%q", service) {
			err = fmt.Errorf("%s is the door of %s, want %q", addr, got, service)
		}
		return err
	})
}

// TestNames: a name leads to a door of its service, at each of its ports, as long as it is there.
func TestNames(t *testing.T) {
	users, db := Service{Name: "users", Number: 1, Ports: []int{8000, 80}}, Service{Name: "db", Number: 700, Ports: []int{5432}, Public: 25432}
	o, _, _ := settle(t, t.TempDir(), users, db)
	for name, number := range map[string]int{"users": 1, "db": 700, "nobody": 0} {
		if a, there := o.Find(name); there != (number != 0) || a != o.Address(number) {
			t.Errorf("%s is at %v, %t", name, a, there)
		}
	}
	at := func(s Service, port int) string {
		return netip.AddrPortFrom(o.Address(s.Number), uint16(port)).String()
	}
	opens(t, at(users, 80), "users")
	opens(t, at(users, 8000), "users")
	opens(t, at(db, 5432), "db")
	opens(t, "127.0.0.1:25432", "db")
	opens(t, o.Entry(), "")
	o.set(users)
	eventually(t, func() error {
		if got, err := visit(at(db, 5432)); err == nil {
			return fmt.Errorf("a service that has gone answers: %s", got)
		}
		return nil
	})
	opens(t, at(users, 80), "users")
	hosts := []string{"users:" + o.Address(1).String(), "users.orch:" + o.Address(1).String()}
	if !slices.Equal(o.Hosts(), hosts) {
		t.Errorf("a container is told %q, want %q", o.Hosts(), hosts)
	}
}

// TestBlockIsKept by the next process of a node, also while the last one still serves, and no two
// nodes of a machine have one.
func TestBlockIsKept(t *testing.T) {
	s := Service{Name: "users", Number: 1, Ports: []int{80}}
	dataDir := t.TempDir()
	before, leave, end := settle(t, dataDir, s)
	other, _, _ := settle(t, t.TempDir(), s)
	if before.Block() == other.Block() {
		t.Fatalf("two nodes have %s", before.Block())
	}
	door := net.JoinHostPort(before.Address(1).String(), "80")
	opens(t, door, "users")
	leave()
	after, _, _ := settle(t, dataDir, s)
	if after.Block() != before.Block() {
		t.Fatalf("the next process has %s, the one before %s", after.Block(), before.Block())
	}
	end()
	opens(t, door, "users")
}

// TestPortIsTaken: what can not be served is said, and served as soon as it can be.
func TestPortIsTaken(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	port := l.Addr().(*net.TCPAddr).Port
	o, _, _ := settle(t, t.TempDir(), Service{Name: "db", Number: 1, Ports: []int{5432}, Public: port})
	eventually(t, func() error {
		if reason, since := o.State(); !strings.Contains(reason, l.Addr().String()) || since.IsZero() {
			return fmt.Errorf("state is %q since %v", reason, since)
		}
		return nil
	})
	o.set()
	eventually(t, func() error {
		if reason, _ := o.State(); reason != "" {
			return fmt.Errorf("when nobody wants the port the state is %q", reason)
		}
		return nil
	})
}

// TestGate lets nobody in who may not ask, and stands before every door inside.
func TestGate(t *testing.T) {
	l, err := reusePort.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	asked := 0
	g := filteredListener{l.(*net.TCPListener), func(netip.Addr) bool { asked++; return asked > 1 }}
	for range 2 {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	conn, err := g.Accept()
	if err != nil || asked != 2 {
		t.Fatalf("%v, after %d questions", err, asked)
	}
	conn.Close()
	o, _, _ := settle(t, t.TempDir())
	door, err := o.listen(t.Context(), endpoint{netip.AddrPortFrom(o.Address(9), 80).String(), "users"})
	if err != nil {
		t.Fatal(err)
	}
	defer door.Close()
	if _, guarded := door.(filteredListener); !guarded {
		t.Error("a door inside is open to everybody")
	}
}

// TestNeighbours: a route to the addresses is not enough to be let in.
func TestNeighbours(t *testing.T) {
	n := localPeers{bridge: "lo"}
	for addr, want := range map[string]bool{"127.0.0.9": true, "::ffff:127.0.0.1": true, "169.254.33.7": true, "169.254.169.254": false, "192.0.2.1": false, "2001:db8::1": false} {
		if got := n.contains(netip.MustParseAddr(addr)); got != want {
			t.Errorf("%s is let in: %t", addr, got)
		}
	}
}
