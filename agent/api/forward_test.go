package api

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"orch/fsm"
)

// localForwarder has port 5432 of every container at one address.
type localForwarder struct{ addr string }

func (f localForwarder) DialPort(_ context.Context, _ *fsm.State, _ fsm.Container, port int) (PortStream, error) {
	if port != 5432 {
		return nil, ErrPortClosed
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
	c := NewClient(server.Listener.Addr().String(), nil)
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

func (f *busyForwarder) DialPort(ctx context.Context, v *fsm.State, row fsm.Container, port int) (PortStream, error) {
	if f.attempts.Add(1) == 1 {
		return nil, ErrUnreachable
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
	stream, err := s.dialService(t.Context(), ContainerPort{Service: "acts", Number: 1, Port: 5432})
	if err != nil {
		t.Fatalf("after one failed attempt: %v", err)
	}
	stream.Close()
}
