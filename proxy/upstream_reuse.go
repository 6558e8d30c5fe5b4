package proxy

import "sync/atomic"

// Many servers handle kept connections badly: they hold a thread for each, close one without saying so, or send
// bytes that the next client would get. So with Service.KeepAliveIfBusy, a connection is kept only where that pays.

const (
	// reuseAbove is the rate of requests to one row, per second and from this node, above which it pays.
	reuseAbove = 200
	// reuseMillis is how long connections are kept after the rate was last found above reuseAbove.
	reuseMillis = 10_000
	// distrustMillis is how long a row gets no kept connection after it has mishandled one.
	distrustMillis = 10 * 60_000
	// maxBodyReadWithHeader fits, with a usual header, into the first read of a server.
	maxBodyReadWithHeader = 2 << 10
)

// reuseState is what decides whether the connections to a row are kept. Times are in registry milliseconds.
type reuseState struct {
	second, requests atomic.Int64 // the requests that have been counted in that second
	busyUntil        atomic.Int64
	distrustedUntil  atomic.Int64
	hasReused        atomic.Bool // a kept connection has carried a response
}

func (r *reuseState) noteReuse() {
	if !r.hasReused.Load() { // so that the requests of a busy row write nothing
		r.hasReused.Store(true)
	}
}

// countRequest counts only while the answer is in doubt, so that the requests of a busy row write nothing.
func (r *reuseState) countRequest(now int64) {
	if now < r.busyUntil.Load()-reuseMillis/2 {
		return
	}

	if second := now / 1000; r.second.Swap(second) != second {
		r.requests.Store(0)
	}
	if r.requests.Add(1) > reuseAbove {
		r.busyUntil.Store(now + reuseMillis)
	}
}

// keepsConns reports whether a request to u may use a kept connection, and leave one.
func (s *service) keepsConns(u *upstream, now int64) bool {
	if !s.KeepAliveIfBusy {
		return !s.NoKeepAlive
	}
	return now < u.reuse.busyUntil.Load() && now >= u.reuse.distrustedUntil.Load()
}

// noteStrayBytes is called when a row has sent something that belongs to no response.
func (c *clientConn) noteStrayBytes(rc *upstreamConn) {
	rc.singleUse = true
	if c.bufs.req.Method != "HEAD" { // its connection is never kept; see prepareAttempt
		c.distrust(rc.row)
	}
}

// noteFailedReuse is called when a kept connection has failed with err, before any response. A server that
// does keep connections still closes them when it reloads. That is held against it only if it costs a request.
func (c *clientConn) noteFailedReuse(rc *upstreamConn, err error, idleMillis int64) {
	closedAtOnce := idleMillis <= safeIdleMillis && isUpstreamFault(err) && !isNetworkUnreachable(err)
	harmless := rc.row.reuse.hasReused.Load() && c.mayResend(err)
	if (closedAtOnce && !harmless) || err == errStrayBytes || err == errResponseLeftover {
		c.distrust(rc.row)
	}
}

func (c *clientConn) distrust(u *upstream) {
	u.reuse.distrustedUntil.Store(c.proxy.clients.now.Load() + distrustMillis)
}

// closeWithReset closes a connection whose response is complete. Connection tracking then forgets it after 10 s
// instead of 120 s. A reset would drop what the row has yet to receive, so such a connection is closed normally.
func (c *upstreamConn) closeWithReset() {
	if info, ok := tcpInfo(c.raw); ok && info.Unacked == 0 && info.Notsent_bytes == 0 {
		c.SetLinger(0) // fails only on a closed connection
	}
	c.Close()
}
