package routing

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// A container that shares its node's address must not lead to the machine's other ports.
func TestForwardWithoutOwnAddressReachesOnlyTheDeclaredPort(t *testing.T) {
	v := &fsm.State{
		Nodes:    []fsm.Node{{ID: "n1", Addr: "10.0.0.1"}},
		Services: []fsm.Service{{Name: "db", Spec: appspec.Spec{ContainerPort: 8000}, Revisions: []fsm.Revision{{Spec: appspec.Spec{ContainerPort: 8000}}}}},
	}
	for localAddr, want := range map[string]string{"": "10.0.0.1:8000", "127.0.0.1:8000": "127.0.0.1:8000", "10.0.0.1:8000": "10.0.0.1:8000", "10.9.9.9:8001": "10.9.9.9:8001"} {
		var dialed string
		f := Forwarder{Self: "n1", Dial: func(_ context.Context, _ net.Dialer, _, addr string) (net.Conn, error) {
			dialed = addr
			return nil, syscall.ECONNREFUSED
		}}
		row := fsm.Container{Service: "db", Number: 1, Node: "n1", Port: 8000, LocalAddr: localAddr}
		if _, err := f.DialPort(t.Context(), v, row, 22); !errors.Is(err, api.ErrBadRequest) || dialed != "" {
			t.Errorf("%q, port 22: error = %v, dialed %q; want it refused", localAddr, err, dialed)
		}
		if _, err := f.DialPort(t.Context(), v, row, 8000); !errors.Is(err, api.ErrPortClosed) || dialed != want {
			t.Errorf("%q, declared port: error = %v, dialed %q; want %s", localAddr, err, dialed, want)
		}
	}
}
