package control

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

func TestTCPProbeThatRunsOutOfTimeIsATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProber(func(context.Context, string, string) (net.Conn, error) {
			time.Sleep(900 * time.Millisecond)
			conn, _ := net.Pipe()
			return conn, nil
		})

		err := p.probe(t.Context(), "a:8000", fsm.Spec{Health: fsm.Health{Type: fsm.HealthTCP}}, time.Second)
		if _, timedOut := isCheckFailure(err); !timedOut {
			t.Errorf("probe = %v, want a timeout", err)
		}
	})
}
