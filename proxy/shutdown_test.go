package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"orch/scripts/local"
)

// TestStalledShutdownCompletesHandshake: a node that is slow at its end does not make the client pay for it.
func TestStalledShutdownCompletesHandshake(t *testing.T) {
	t.Parallel()
	cert, key := writeCertFiles(t, t.TempDir(), 1)
	l, err := Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if l, err = Secure(l, cert, key); err != nil {
		t.Fatal(err)
	}
	const grace = 2 * time.Second
	p := New(Config{Node: "n1", LastCall: grace, HeadTimeout: testTimeout, DrainTimeout: testTimeout, DialTimeout: testTimeout}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
	p.SetTable(actsTable(1, startBackend(t, 1, nil)))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	l.(*tlsListener).config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		<-time.After(2*grace + defaultLastCall)
		return nil, nil
	}
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx, l) }()

	tcp, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	tcp.SetDeadline(time.Now().Add(testTimeout))
	some := func(is func(*clientConn) bool) (found bool) {
		p.clients.each(func(c *clientConn) { found = found || is(c) })
		return found
	}
	local.Until(t, "its handshake is waited for", func() bool { return some(func(c *clientConn) bool { return c.deadline.Load() > 0 }) })
	stop()
	local.Until(t, "its last call has begun", func() bool { return some(func(c *clientConn) bool { return c.recheckAt.Load() > 0 }) })
	c := tls.Client(tcp, &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(tls.ConnectionState) error {
		<-time.After(defaultLastCall) // its next step is not there yet when the node looks
		return nil
	}})
	io.WriteString(c, postRequest)
	if resp, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || resp.StatusCode != 200 {
		t.Errorf("%+v, %v", resp, err)
	}
	c.Close()
	if err := await(t, ended, "the end"); err != nil {
		t.Error(err)
	}
}

// TestStalledShutdownAcceptsQueuedConnections: who waits at the port when the node ends is taken, however slow the node
// is; who comes after that does not keep it.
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
	local.Until(t, "all wait", func() bool { info, _ := tcpInfo(listenerSocket(l)); return info.Unacked == waiting })
	taken := 0
	acceptQueued(l, func(c net.Conn) {
		c.Close()
		if taken++; taken == 1 {
			dial()
			<-time.After(acceptQueuedTimeout)
		}
	}, testTimeout)
	if taken != waiting {
		t.Errorf("%d were taken, want the %d that waited", taken, waiting)
	}
}
