package nodehealth

import (
	"context"
	"net"
	"os"
	"testing"
)

func TestCanceledDialCountsOnlyIfItTimedOut(t *testing.T) {
	for cause, isFailure := range map[error]bool{os.ErrDeadlineExceeded: true, context.Canceled: false} {
		m := NewMonitor(Config{Dial: func(ctx context.Context, d net.Dialer, network, addr string) (net.Conn, error) {
			return d.DialContext(ctx, network, addr)
		}})
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(cause)

		_, err := m.Dial(ctx, net.Dialer{}, "tcp", "127.0.0.1:1")
		if got := m.dials.hasFailures.Load(); err == nil || got != isFailure {
			t.Errorf("%v: err = %v, recorded = %t, want %t", cause, err, got, isFailure)
		}
	}
}
