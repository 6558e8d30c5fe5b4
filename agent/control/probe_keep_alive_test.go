package control

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestProbesFollowKeepAlive(t *testing.T) {
	for keepAlive, want := range map[bool]int{true: 1, false: 3} {
		synctest.Test(t, func(t *testing.T) {
			n := newFakeNetwork()
			n.start("a:8000")
			defer n.stopAll()

			dials := 0
			p := newProber(func(ctx context.Context, network, addr string) (net.Conn, error) {
				dials++
				return n.dial(ctx, network, addr)
			})
			defer p.close()

			s := testSpec(1)
			s.KeepAlive = &keepAlive
			for range 3 {
				if err := p.probe(t.Context(), "a:8000", s, time.Second); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
			if dials != want {
				t.Errorf("keep_alive %v: %d connections, want %d", keepAlive, dials, want)
			}
		})
	}
}
