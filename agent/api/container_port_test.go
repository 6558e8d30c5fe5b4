package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"orch/fsm"
)

func TestDialContainer(t *testing.T) {
	relay := PortRelay(func(_ context.Context, to ContainerPort, accept func() (PortStream, error)) error {
		if to.Port == 1 {
			return ErrPortClosed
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
	dial := func(h http.HandlerFunc, to ContainerPort) (PortStream, error) {
		server := httptest.NewServer(h)
		t.Cleanup(server.Close)
		c := NewClient(server.Listener.Addr().String(), nil)
		t.Cleanup(c.Close)
		return c.DialContainer(t.Context(), to)
	}
	stream, err := dial(s.relayToContainer, ContainerPort{"db", 2, 3, 7000})
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	if got, err := io.ReadAll(stream); string(got) != "{db 2 3 7000}" {
		t.Errorf("read %q, %v, want the requested port", got, err)
	}
	for to, want := range map[ContainerPort]error{
		{"db", 2, 3, 1}: ErrPortClosed, {"db", 9, 3, 7000}: fsm.ErrNoSuchRow, {"db", 2, 3, 65536}: ErrBadRequest, {"db", -1, 3, 80}: ErrBadRequest,
	} {
		if _, err := dial(s.relayToContainer, to); !errors.Is(err, want) {
			t.Errorf("%v: err = %v, want %v", to, err, want)
		}
	}
	if _, err := dial(http.NotFound, ContainerPort{"db", 2, 3, 7000}); !errors.Is(err, ErrNoRoute) {
		t.Errorf("a node without the route: err = %v, want ErrNoRoute", err)
	}
}
