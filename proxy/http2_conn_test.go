package proxy

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// withBlockedWrite runs test on a connection whose first byte, "a", waits for the peer to read it.
func withBlockedWrite(t *testing.T, test func(t *testing.T, g *gatheredConn, peer net.Conn)) {
	synctest.Test(t, func(t *testing.T) {
		conn, peer := net.Pipe()
		defer peer.Close()
		g := newGatheredConn(conn, time.Minute)
		io.WriteString(g, "a")
		synctest.Wait()
		test(t, g, peer)
	})
}

func TestGatheredConnJoinsWritesAndSendsThemAfterClose(t *testing.T) {
	withBlockedWrite(t, func(t *testing.T, g *gatheredConn, peer net.Conn) {
		io.WriteString(g, "b")
		io.WriteString(g, "c")
		g.Close()
		if _, err := io.WriteString(g, "d"); !errors.Is(err, net.ErrClosed) {
			t.Errorf("write after Close: %v, want net.ErrClosed", err)
		}
		buf := make([]byte, 10)
		for _, want := range []string{"a", "bc", ""} {
			if n, err := peer.Read(buf); string(buf[:n]) != want || (err == io.EOF) != (want == "") {
				t.Errorf("read %q, %v; want %q", buf[:n], err, want)
			}
		}
	})
}

func TestGatheredConnBlocksWhenFullUntilDeadline(t *testing.T) {
	withBlockedWrite(t, func(t *testing.T, g *gatheredConn, _ net.Conn) {
		g.Write(make([]byte, maxGathered))
		deadline := time.Now().Add(10 * time.Second)
		g.SetWriteDeadline(deadline)
		if _, err := io.WriteString(g, "b"); !errors.Is(err, os.ErrDeadlineExceeded) || !time.Now().Equal(deadline) {
			t.Errorf("write ended with %v at %v, want a timeout at %v", err, time.Now(), deadline)
		}
	})
}

func TestGatheredConnClosesOnStalledPeer(t *testing.T) {
	withBlockedWrite(t, func(t *testing.T, g *gatheredConn, peer net.Conn) {
		g.awaitFlushed()
		if _, err := io.WriteString(g, "b"); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("write after the stall: %v, want a timeout", err)
		}
		if _, err := peer.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("the peer reads %v, want EOF", err)
		}
	})
}

func TestGatheredConnWaitsForSlowPeer(t *testing.T) {
	withBlockedWrite(t, func(t *testing.T, g *gatheredConn, peer net.Conn) {
		io.WriteString(g, "bcdef")
		pace := time.NewTicker(50 * time.Second)
		for _, want := range []byte("abcdef") {
			<-pace.C
			var got [1]byte
			if _, err := peer.Read(got[:]); got[0] != want {
				t.Fatalf("read %q, %v; want %q", got, err, want)
			}
		}
	})
}
