package control

import (
	"context"
	"errors"
	"io"
	"time"
)

// tcpMinOpenTime is how long a connection must stay open without a word to count. Docker's proxy of
// published ports takes one before it knows whether anybody listens in the container, and
// closes it when nobody does, which takes it some milliseconds.
const tcpMinOpenTime = 250 * time.Millisecond

// probeTCP connects to a container, and sees that the connection is not closed at once. Who speaks
// first plays no part.
func (p *prober) probeTCP(ctx context.Context, addr string, timeout time.Duration) error {
	conn, err := p.dial(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := conn.SetReadDeadline(time.Now().Add(min(tcpMinOpenTime, timeout/2))); err != nil {
		return err
	}
	n, err := conn.Read(make([]byte, 1))
	if n > 0 || isTimeout(err) {
		return nil
	}
	if errors.Is(err, io.EOF) {
		return &Unhealthy{Reason: "a connection is closed at once"}
	}
	return err
}
