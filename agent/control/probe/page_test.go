package probe

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"

	"orch/fsm"
)

func TestUserlandProxyDoesNotCountAsAnswering(t *testing.T) {
	closeAtOnce := func(conn net.Conn) { conn.Close() }
	load := func(conn net.Conn) { io.Copy(io.Discard, conn) }

	for name, afterFirst := range map[string]func(net.Conn){"nothing listens": closeAtOnce, "the port opens": load} {
		synctest.Test(t, func(t *testing.T) {
			serve := closeAtOnce
			p := New(func(context.Context, string, string) (net.Conn, error) {
				ours, theirs := net.Pipe()
				go serve(theirs)
				serve = afterFirst
				return ours, nil
			})

			if p.Reach(t.Context(), PageTarget{Addr: "a:80", MayClose: true}, fsm.ReachHTTP) == nil {
				t.Errorf("%s: the container counts as reachable", name)
			}
		})
	}
}
