package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestDialContainer(t *testing.T) {
	relay := api.PortRelay(func(_ context.Context, to api.ContainerPort, accept func() (api.PortStream, error)) error {
		if to.Port == 1 {
			return api.ErrPortClosed
		}
		if to.Number != 2 {
			return fsm.ErrNoSuchRow
		}
		stream, err := accept()
		if err != nil {
			return err
		}
		defer stream.Close()
		fmt.Fprint(stream, to)
		stream.CloseWrite()
		_, err = io.Copy(io.Discard, stream)
		return err
	})
	s := &Server{backend: Backend{PortRelay: &relay}}
	dial := func(h http.HandlerFunc, to api.ContainerPort) (api.PortStream, error) {
		server := httptest.NewServer(h)
		t.Cleanup(server.Close)
		c := api.NewClient(server.Listener.Addr().String(), nil)
		t.Cleanup(c.Close)
		return c.DialContainer(t.Context(), to)
	}
	stream, err := dial(s.relayToContainer, api.ContainerPort{Service: "db", Number: 2, Generation: 3, Port: 7000,
		Client: netip.MustParseAddr("2001:db8::7")})
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	if got, err := io.ReadAll(stream); string(got) != "{db 2 3 7000 2001:db8::7}" {
		t.Errorf("read %q, %v, want the requested port", got, err)
	}
	for to, want := range map[api.ContainerPort]error{
		{Service: "db", Number: 2, Generation: 3, Port: 1}: api.ErrPortClosed, {Service: "db", Number: 9, Generation: 3, Port: 7000}: fsm.ErrNoSuchRow, {Service: "db", Number: 2, Generation: 3, Port: 65536}: api.ErrBadRequest, {Service: "db", Number: -1, Generation: 3, Port: 80}: api.ErrBadRequest,
	} {
		if _, err := dial(s.relayToContainer, to); !errors.Is(err, want) {
			t.Errorf("%v: err = %v, want %v", to, err, want)
		}
	}
	port := api.ContainerPort{Service: "db", Number: 2, Generation: 3, Port: 7000}
	if _, err := dial(http.NotFound, port); !errors.Is(err, api.ErrNoRoute) {
		t.Errorf("a node without the route: err = %v, want ErrNoRoute", err)
	}
}

// localForwarder has port 5432 of every container at one address.
type localForwarder struct{ addr string }

func (f localForwarder) DialPort(_ context.Context, _ *fsm.State, _ fsm.Container, port int) (api.PortStream, error) {
	if port != 5432 {
		return nil, api.ErrPortClosed
	}
	conn, err := net.Dial("tcp", f.addr)
	if err != nil {
		return nil, err
	}
	return conn.(*net.TCPConn), nil
}

func TestForwardPassesOnHalfClose(t *testing.T) {
	container, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer container.Close()
	go func() { // responds only after the end of its input
		if conn, err := container.Accept(); err == nil {
			input, _ := io.ReadAll(conn)
			conn.Write(input)
			conn.Close()
		}
	}()
	n, _ := startLeader(t)
	s, spy := auditedServer(n)
	s.backend.Forwarder = localForwarder{container.Addr().String()}
	server := httptest.NewServer(s.routes())
	defer server.Close()
	c := api.NewClient(server.Listener.Addr().String(), nil)
	defer c.Close()
	for _, x := range []struct {
		service      string
		number, port int
		want         string
	}{{"acts", 0, 80, "does not listen on port 80"}, {"acts", 2, 5432, "acts/2 is not running"}, {"none", 0, 5432, "no such service"}, {"acts", 0, 65536, "invalid port"}} {
		if _, err := c.Forward(t.Context(), x.service, x.number, x.port); err == nil || !strings.Contains(err.Error(), x.want) {
			t.Errorf("%+v: error = %v", x, err)
		}
	}
	if got := spy.take(); strings.Count(got, ": failed") != 4 {
		t.Errorf("recorded %q, want four failures", got)
	}
	stream, err := c.Forward(t.Context(), "acts", 1, 5432)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	if got := spy.take(); got != "dan [] forward acts/1 port=5432: running" {
		t.Errorf("recorded %q, want a running forward", got)
	}
	sent := bytes.Repeat([]byte("0123456789"), 200_000)
	_, err = stream.Write(sent)
	err = errors.Join(err, stream.CloseWrite())
	if got, readErr := io.ReadAll(stream); err != nil || readErr != nil || !bytes.Equal(got, sent) {
		t.Errorf("got %d bytes, want %d: %v, %v", len(got), len(sent), err, readErr)
	}
}

// busyForwarder fails its first attempt.
type busyForwarder struct {
	localForwarder
	attempts atomic.Int32
}

func (f *busyForwarder) DialPort(
	ctx context.Context, v *fsm.State, row fsm.Container, port int,
) (api.PortStream, error) {
	if f.attempts.Add(1) == 1 {
		return nil, api.ErrUnreachable
	}
	return f.localForwarder.DialPort(ctx, v, row, port)
}

func TestForwardTriesTheOnlyContainerAgain(t *testing.T) {
	container, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer container.Close()
	n, _ := startLeader(t)
	s, _ := auditedServer(n)
	s.backend.Forwarder = &busyForwarder{localForwarder: localForwarder{container.Addr().String()}}
	stream, err := s.dialService(t.Context(), api.ContainerPort{Service: "acts", Number: 1, Port: 5432})
	if err != nil {
		t.Fatalf("after one failed attempt: %v", err)
	}
	stream.Close()
}

// forwarderFunc reports only whether a container accepts a connection.
type forwarderFunc func() error

func (f forwarderFunc) DialPort(context.Context, *fsm.State, fsm.Container, int) (api.PortStream, error) {
	return nil, f()
}

func TestForwardWaitsDuringAPlannedPause(t *testing.T) {
	const listensAfter = 10 * time.Second
	for name, c := range map[string]struct {
		health       string
		number, port int
		healthyAfter time.Duration
		want         time.Duration
		err          error
	}{
		"declared port":   {port: 8000, healthyAfter: 20 * time.Second, want: 20 * time.Second},
		"by number":       {number: 1, port: 8000, healthyAfter: 20 * time.Second, want: listensAfter},
		"another port":    {port: 9000, healthyAfter: 20 * time.Second, want: listensAfter},
		"no health check": {health: appspec.HealthNone, port: 8000, healthyAfter: 6 * time.Second, want: listensAfter},
		"never healthy":   {port: 8000, healthyAfter: time.Hour, want: forwardHold},
		"no such number":  {number: 2, port: 8000, healthyAfter: time.Hour, err: fsm.ErrNoSuchRow},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &fakeNode{Store: fsm.NewStore(), isLeader: true}
				propose := func(commands ...fsm.Command) {
					for _, c := range commands {
						if _, err := n.ProposeHere(t.Context(), c); err != nil {
							t.Errorf("%+v: %v", c, err)
						}
					}
				}
				row := func() fsm.Row { r, _ := n.View().Container("db", 1); return r.Row() }
				observe := func(generation uint64, phase fsm.Phase) fsm.Command {
					return fsm.Observe{Node: "n1", Service: "db", Number: 1, Generation: generation, Phase: phase}
				}
				spec := appspec.Spec{Name: "db", Image: "db:1", Health: appspec.Health{Type: c.health}}.WithDefaults()
				propose(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel},
					fsm.PutNode{Node: fsm.Node{ID: "n1", Addr: "10.0.0.1", RaftAddr: "r", APIAddr: "a"}},
					fsm.PutService{Spec: spec},
					fsm.Place{Service: "db", Number: 1, Node: "n1", Port: 8000}, observe(1, fsm.Running))
				propose(fsm.SetStatus{Row: row(), Status: true},
					fsm.EndRollout{Service: "db", Revision: 1, Outcome: fsm.Good},
					fsm.PutService{Spec: spec, Restart: "again"})
				propose(fsm.Renew{Row: row(), Node: "n1", Build: 2})
				replace := func() { propose(observe(1, fsm.Stopped), observe(2, fsm.Running)) }
				defer time.AfterFunc(5*time.Second, replace).Stop()
				defer time.AfterFunc(c.healthyAfter, func() { propose(fsm.SetStatus{Row: row(), Status: true}) }).Stop()

				s, began := newTestServer(n), time.Now()
				s.backend.Forwarder = forwarderFunc(func() error {
					if time.Since(began) < listensAfter {
						return api.ErrPortClosed
					}
					return nil
				})
				_, err := s.dialAfterPause(t.Context(),
					api.ContainerPort{Service: "db", Number: c.number, Port: c.port})
				if waited := time.Since(began).Truncate(time.Second); !errors.Is(err, c.err) || waited != c.want {
					t.Errorf("got %v after %s, want %v after %s", err, waited, c.err, c.want)
				}
			})
		})
	}
}

func TestOnlyANodeNamesAClient(t *testing.T) {
	request := func(query string) *http.Request { return httptest.NewRequest(http.MethodGet, "/?"+query, nil) }

	if to, err := parseContainerPort(request("port=25&client=203.0.113.7"), 1); err != nil || to.Client.IsValid() {
		t.Errorf("a user's port = %v, %v, want one without a client", to, err)
	}
	if to, err := parseRelayedPort(request("port=0&client=203.0.113.7")); err != nil || !to.Client.IsValid() {
		t.Errorf("a node's port = %v, %v, want one with the client", to, err)
	}
	if _, err := parseRelayedPort(request("port=25&client=mail")); !errors.Is(err, api.ErrBadRequest) {
		t.Errorf("an invalid client: err = %v, want ErrBadRequest", err)
	}
}
