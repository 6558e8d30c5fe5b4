package exec

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"orch/agent/api"
)

func TestForwardRepeatsOnlyDialsThatTimedOut(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusConflict)
	}))
	defer node.Close()
	timedOut := &net.OpError{Op: "dial", Err: context.DeadlineExceeded}
	refused := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	unanswered := &net.OpError{Op: "read", Err: context.DeadlineExceeded}
	for name, tt := range map[string]struct {
		failure   error
		failures  int32
		wantDials int32
		want      string
	}{
		"busy node":     {failure: timedOut, failures: 2, wantDials: 3, want: "409 Conflict"},
		"lost node":     {failure: timedOut, failures: 100, wantDials: maxDialAttempts, want: timedOut.Error()},
		"stopped orchd": {failure: refused, failures: 1, wantDials: 1, want: refused.Error()},
		"later timeout": {failure: unanswered, failures: 1, wantDials: 1, want: unanswered.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			var dials atomic.Int32
			transport := &http.Transport{DialContext: func(_ context.Context, network, addr string) (net.Conn, error) {
				if dials.Add(1) <= tt.failures {
					return nil, tt.failure
				}
				return net.Dial(network, addr)
			}}
			client := api.NewClient(node.Listener.Addr().String(), transport)

			_, err := forward(t.Context(), client, api.ExecRequest{Service: "db"}, api.ExecStreams{})
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("forward = %v, want %q", err, tt.want)
			}
			if got := dials.Load(); got != tt.wantDials {
				t.Errorf("dials = %d, want %d", got, tt.wantDials)
			}
		})
	}
}
