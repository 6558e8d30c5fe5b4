package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/testutil"
)

// TestStalledShutdownCompletesHandshake checks that time in which the node is stalled does not
// count against the client's grace period.
func TestStalledShutdownCompletesHandshake(t *testing.T) {
	t.Parallel()
	cert, key := writeCertFiles(t, t.TempDir(), 1)
	l, err := Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if l, err = NewTLSListener(l, cert, key); err != nil {
		t.Fatal(err)
	}
	const grace = 2 * time.Second
	p := New(Config{
		Node: "n1", DrainIdleTimeout: grace, HeaderTimeout: testTimeout, DrainTimeout: testTimeout,
		DialTimeout: testTimeout,
	}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
	p.SetTable(actsTable(1, startBackend(t, 1, nil)))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	l.(*tlsListener).config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		awaitSweep(t, p, 2*grace+defaultLastCall)
		return nil, nil
	}
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx, l) }()

	tcp, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	tcp.SetDeadline(time.Now().Add(testTimeout))
	anyConn := func(match func(*clientConn) bool) (found bool) {
		p.clients.each(func(c *clientConn) { found = found || match(c) })
		return found
	}
	testutil.WaitFor(t, "the handshake has started",
		func() bool { return anyConn(func(c *clientConn) bool { return c.deadline.Load() > 0 }) })
	stop()
	testutil.WaitFor(t, "the grace period has started",
		func() bool { return anyConn(func(c *clientConn) bool { return c.recheckAt.Load() > 0 }) })
	c := tls.Client(tcp, &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(tls.ConnectionState) error {
		awaitSweep(t, p, defaultLastCall) // so that the node finds no pending input when it checks
		return nil
	}})
	io.WriteString(c, postRequest)
	if resp, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || resp.StatusCode != 200 {
		t.Errorf("unexpected response %+v, %v", resp, err)
	}
	c.Close()
	if err := await(t, ended, "shutdown"); err != nil {
		t.Error(err)
	}
}

// TestStalledShutdownAcceptsQueuedConnections checks that connections that are queued at shutdown
// are accepted however slow the node is, and that later ones do not delay it.
func TestStalledShutdownAcceptsQueuedConnections(t *testing.T) {
	t.Parallel()
	l, err := Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	dial := func() {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
	}
	const waiting = 5
	for range waiting {
		dial()
	}
	testutil.WaitFor(t, "all connections are queued", func() bool { info, _ := tcpInfo(listenerSocket(l)); return info.Unacked == waiting })
	accepted := 0
	synctest.Test(t, func(*testing.T) {
		acceptQueued(l, func(c net.Conn) {
			c.Close()
			if accepted++; accepted == 1 {
				dial()
				time.Sleep(acceptQueuedTimeout)
			}
		}, testTimeout)
	})
	if accepted != waiting {
		t.Errorf("accepted %d connections, want the %d that were queued", accepted, waiting)
	}
}
