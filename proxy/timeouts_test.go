package proxy

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// TestTimeoutFiresAfterIdleSweep: the sweep that rests wakes for the first client, whose limit ends in time.
func TestTimeoutFiresAfterIdleSweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(Config{Node: "n1"}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		go p.clients.sweep(ctx, p)
		time.Sleep(10*idleSweepInterval + idleSweepInterval/10)
		conn, other := net.Pipe()
		defer other.Close()
		c := &clientConn{proxy: p, ctx: ctx, conn: conn}
		p.clients.add(c)
		c.setTimeout(2 * sweepInterval)
		time.Sleep(4 * sweepInterval)
		if !c.timedOut() {
			t.Errorf("%v after its limit of %v the client is waited for", 4*sweepInterval, 2*sweepInterval)
		}
		p.clients.remove(c)
	})
}

// TestSweepSlowsDownWithoutClients while there is no client, and the one that comes finds a clock that goes.
func TestSweepSlowsDownWithoutClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &connRegistry{start: time.Now(), wakeup: make(chan struct{}, 1)}
		for range 2 {
			if d := r.nextSweepInterval(); d != idleSweepInterval {
				t.Fatalf("without a client the next sweep comes in %v, want %v", d, idleSweepInterval)
			}
			time.Sleep(idleSweepInterval - time.Millisecond)
			c := &clientConn{}
			r.add(c)
			if now := r.now.Load(); now != r.elapsedMillis() {
				t.Errorf("a client finds the clock at %d ms, want %d", now, r.elapsedMillis())
			}
			select {
			case <-r.wakeup:
			default:
				t.Error("a client comes, and the sweep rests on")
			}
			if d := r.nextSweepInterval(); d != sweepInterval {
				t.Errorf("with a client the next sweep comes in %v, want %v", d, sweepInterval)
			}
			r.remove(c)
		}
	})
}
