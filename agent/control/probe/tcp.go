package probe

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"orch/fsm/appspec"
)

// tcpMinOpenTime is how long an idle connection must stay open to count as healthy. Docker's
// userland proxy accepts a connection before it knows whether the container is listening, and takes
// a few milliseconds to close it if not.
const tcpMinOpenTime = 250 * time.Millisecond

// probeTCP connects to a container and checks that the connection is not closed immediately. It
// works whichever side of the protocol sends first.
func (p *Prober) probeTCP(ctx context.Context, addr string, timeout time.Duration) error {
	conn, err := p.dial(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	if err := conn.SetReadDeadline(time.Now().Add(min(tcpMinOpenTime, timeout/2))); err != nil {
		return cmp.Or(ctx.Err(), err)
	}

	n, err := conn.Read(make([]byte, 1))
	if n > 0 || isTimeout(err) {
		return nil
	}
	if errors.Is(err, io.EOF) {
		return &Unhealthy{Reason: "connection closed immediately", Refused: true}
	}
	return cmp.Or(ctx.Err(), err) // the probe closes its own connection when ctx ends
}

// OpenPort returns nil if addr accepts a connection and keeps it open.
func (p *Prober) OpenPort(ctx context.Context, addr string) error {
	return p.Check(ctx, addr, appspec.Spec{Health: appspec.Health{Type: appspec.HealthTCP}}, ServingTimeout)
}
