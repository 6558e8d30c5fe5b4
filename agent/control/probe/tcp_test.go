package probe

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

func TestTCPProbeThatRunsOutOfTimeIsATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(func(context.Context, string, string) (net.Conn, error) {
			time.Sleep(900 * time.Millisecond)
			conn, _ := net.Pipe()
			return conn, nil
		})

		err := p.Check(t.Context(), "a:8000", appspec.Spec{Health: appspec.Health{Type: appspec.HealthTCP}},
			time.Second)
		if unhealthy, ok := errors.AsType[*Unhealthy](err); !ok || !unhealthy.Silent {
			t.Errorf("probe = %v, want a timeout", err)
		}
	})
}

func TestProbeTCP(t *testing.T) {
	tcp := appspec.Spec{Protocol: appspec.TCP}
	untilClosed := func(c *net.TCPConn) { c.Read(make([]byte, 1)) }
	wantProbeResult(t, testutil.Serve(t, untilClosed), tcp, "")
	wantProbeResult(t, testutil.Serve(t, func(c *net.TCPConn) { c.Write([]byte("220 ready\r\n")) }), tcp, "")
	closed := testutil.ReserveAddr()
	// Like Docker's proxy, this accepts the connection and then finds no listener behind it.
	wantProbeResult(t, testutil.Serve(t, func(*net.TCPConn) { net.DialTimeout("tcp", closed, time.Second) }), tcp, "connection closed immediately")
	wantProbeResult(t, closed, tcp, "connection refused")
}
