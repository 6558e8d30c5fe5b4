package nodehealth

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"orch/agent/api"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

// Gossip and Raft's heartbeats are small, and gossip also goes through a third node. So they all get through where
// large packets vanish, or where one link is cut.

const (
	// exchangeSize exceeds a jumbo frame. The peer's own exchange tests the other direction.
	exchangeSize = 12 << 10
	// firstExchangeSize is for a new connection. crypto/tls begins with records of 1.2 KB, each in its own packet, and
	// has sent 42 KiB by the end of the first record that exceeds a jumbo frame. The API allows 80 KiB of headers.
	firstExchangeSize = 48 << 10
	// exchangeTimeout allows for several retransmissions. It is also the interval after a failure.
	exchangeTimeout = 6 * time.Second
	// maxFailedExchanges is how many must fail in a row, so that packet loss alone is no fault.
	maxFailedExchanges = 4
)

// linkChecker sends a large request to every other node at each interval.
type linkChecker struct {
	dial    func(ctx context.Context, addr, node string) (net.Conn, error)
	failing atomic.Pointer[[]peerFault]
}

// peerFault is a fault on the way to another node.
type peerFault struct {
	kind  api.FaultKind
	peer  string
	since time.Time
}

func (f peerFault) report() api.NodeFault {
	return api.NodeFault{Kind: f.kind, Peer: f.peer, For: time.Since(f.since)}
}

// link has its own connection, so that a stalled exchange uses up none that small requests could still use.
type link struct {
	conn     net.Conn
	failures int
	fault    peerFault
}

// endpoint identifies a link. A node that has moved gets a new one.
type endpoint struct{ node, addr string }

func (c *linkChecker) run(ctx context.Context, peers func() []fsm.Node) {
	links := map[endpoint]*link{}
	defer func() { keepLinks(links, nil) }()

	wait := checkInterval
	for backoff.Sleep(ctx, wait) {
		began := time.Now()
		links = keepLinks(links, peers())

		var exchanges sync.WaitGroup
		for to, l := range links {
			exchanges.Go(func() { c.check(ctx, to, l) })
		}
		exchanges.Wait()

		wait = c.publish(links) - time.Since(began)
	}
}

// keepLinks returns a link for each of peers, and closes the others.
func keepLinks(links map[endpoint]*link, peers []fsm.Node) map[endpoint]*link {
	kept := map[endpoint]*link{}
	for _, n := range peers {
		to := endpoint{n.ID, n.APIAddr}
		kept[to] = &link{}
		if l := links[to]; l != nil {
			kept[to] = l
		}
	}

	for to, l := range links {
		if kept[to] == nil {
			l.close()
		}
	}
	return kept
}

// publish stores the faults of links, and returns the interval to the next exchange.
func (c *linkChecker) publish(links map[endpoint]*link) time.Duration {
	var failing []peerFault
	interval := checkInterval

	for _, l := range links {
		if l.failures > 0 {
			interval = exchangeTimeout
		}
		if l.failures >= maxFailedExchanges {
			failing = append(failing, l.fault)
		}
	}

	c.failing.Store(&failing)
	return interval
}

func (c *linkChecker) faults() (faults []api.NodeFault) {
	if failing := c.failing.Load(); failing != nil {
		for _, f := range *failing {
			faults = append(faults, f.report())
		}
	}
	return faults
}

// check records one exchange. An error that the peer has sent, such as a rejected certificate, shows that the
// network works.
func (c *linkChecker) check(ctx context.Context, to endpoint, l *link) {
	began := time.Now()
	connected, err := c.exchange(ctx, to, l)
	if err != nil {
		l.close()
	}

	if connected && !isStall(err) {
		l.failures = 0
		return
	}

	if l.failures == 0 {
		l.fault = peerFault{peer: to.node, since: began}
	}
	l.failures++

	l.fault.kind = api.FaultNoConnection
	if connected {
		l.fault.kind = api.FaultLargePackets
	}
}

// exchange also reports whether TCP's handshake, which has only small packets, has succeeded.
func (c *linkChecker) exchange(ctx context.Context, to endpoint, l *link) (connected bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()

	size := exchangeSize
	if l.conn == nil {
		var accepted atomic.Bool
		trace := &httptrace.ClientTrace{ConnectDone: func(_, _ string, err error) {
			accepted.CompareAndSwap(false, err == nil)
		}}

		conn, err := c.dial(httptrace.WithClientTrace(ctx, trace), to.addr, to.node)
		if err != nil {
			return accepted.Load(), err
		}
		l.conn, size = conn, firstExchangeSize
	}

	conn := l.conn
	defer context.AfterFunc(ctx, func() { conn.SetDeadline(time.Now()) })()
	return true, sendLargeRequest(conn, size)
}

// sendLargeRequest uses a route that every release has. Any response will do.
func sendLargeRequest(conn net.Conn, size int) error {
	request := "GET /-/healthy HTTP/1.1\r\nHost: orchd\r\nPadding: " + strings.Repeat("x", size) + "\r\n\r\n"
	if _, err := io.WriteString(conn, request); err != nil {
		return err
	}

	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	if response.Close { // as after the 431 of a release that allows smaller headers
		return errPeerCloses
	}
	return response.Body.Close()
}

var errPeerCloses = errors.New("the peer has responded, and closes the connection")

func (l *link) close() {
	if l.conn != nil {
		l.conn.Close()
		l.conn = nil
	}
}

// isStall includes a closed connection, because the peer may give up on a stalled handshake first.
func isStall(err error) bool {
	return isTimeout(err) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET)
}

func isTimeout(err error) bool {
	timeout, ok := errors.AsType[net.Error](err)
	return ok && timeout.Timeout()
}
