package proxy

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The tests in http1_wire_*_test.go specify, for each rule, the bytes that a client sends, the bytes that
// the row and the client receive, and what happens to both connections. The row and the client are
// plain sockets.

// wireCase is one such rule. It is followed by a valid request on the same client and upstream
// connections, unless they are closed. That reveals any extra bytes that reach the row. A case
// without row steps expects the row to receive nothing.
type wireCase struct {
	name           string
	sent           string // sent in one write
	row            []upstreamStep
	want           string
	rest           string // follows want, after the row's late reply
	closesClient   bool
	closesUpstream bool
	more           []clientStep
	configure      func(*Config, *Service)
}

// upstreamStep is what the row expects to receive and how it replies.
type upstreamStep struct {
	expect    string // {proxy} stands for proxyFields, and # for any hex digit
	reply     string // sent in one write once expect has arrived
	lateReply string // sent after the client has received its response
	newConn   bool   // expected on a new connection
	hangup    bool   // close the connection afterwards
}

// clientStep is what the client sends after the previous step, and what it expects back.
type clientStep struct{ sent, want string }

const (
	followUpRequest = "GET /honest HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n"
	secondRequest   = "GET /second HTTP/1.1\r\nHost: h\r\n\r\n" // sent after input that closes the connection
	getRequest      = "GET / HTTP/1.1\r\nHost: h\r\n\r\n"
	forwardedGet    = "GET / HTTP/1.1\r\nHost: h\r\n{proxy}\r\n" // getRequest as the row receives it
	emptyResponse   = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"

	proxyFields = "X-Forwarded-For: 127.0.0.1\r\nX-Forwarded-Proto: http\r\nX-Forwarded-Host: h\r\nX-Real-IP: 127.0.0.1\r\nForwarded: for=127.0.0.1;host=\"h\";proto=http\r\n" + generatedID
	generatedID = "X-Request-Id: ################\r\n"
)

// badRequest is a request that is rejected before the row sees any of it.
type badRequest struct {
	name, sent string
	code       int
	err        error
}

// forwardedCase is valid input and its forwarded form. rejectedCase is invalid input.
type (
	forwardedCase struct{ name, sent, forwarded string }
	rejectedCase  struct{ name, sent string }
)

// errorAndClose returns the expected response for err with Connection: close. The status code is
// passed separately so that the test checks it.
func errorAndClose(code int, err error) string {
	return errorResponse(code, err, "Connection: close\r\n")
}

func errorResponse(code int, err error, fields string) string {
	body := fmt.Sprintf("{\"error\":{\"code\":%d,\"message\":\"%s\"}}\n", code, responseFor(err).message)
	return fmt.Sprintf("HTTP/1.1 %d %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n%s\r\n%s", code, http.StatusText(code), len(body), fields, body)
}

func runWireCases(t *testing.T, cases []wireCase) {
	for _, w := range cases {
		t.Run(w.name, w.run)
	}
}

func (w wireCase) run(t *testing.T) {
	probe := upstreamStep{expect: "GET /honest HTTP/1.1\r\nHost: h\r\n{proxy}\r\n", reply: "HTTP/1.1 204 No Content\r\n\r\n", newConn: w.closesUpstream}
	steps := slices.Clone(w.row)
	row := startWireRow(t, append(steps, probe))
	table := actsTable(1, Row{Number: 1, Generation: 1, Node: "n1", Addr: row.l.Addr().String(), Direct: true})
	table = withKeepAlive(withoutBuffer(table)) // so that the row sees every byte, on one connection
	table.Services[0].DebugHeaders, table.Services[0].HealthPath, table.Services[0].Timeout = false, "", wireTimeout
	cfg := Config{Node: "n1", Hold: 50 * time.Millisecond}
	if w.configure != nil {
		w.configure(&cfg, &table.Services[0])
	}
	p := startProxyWith(t, cfg, &turnCounter{}, table)
	c := dialWire(t, p)
	for _, l := range append([]clientStep{{w.sent, w.want}}, w.more...) {
		if _, err := io.WriteString(c, l.sent); err != nil {
			t.Errorf("%q: %v", l.sent, err)
		}
		expectBytes(t, c, l.want)
	}
	close(row.delivered)
	expectBytes(t, c, w.rest)
	if w.closesClient {
		expectEnd(t, c)
		c = dialWire(t, p)
	}
	row.awaitLateReply(t)
	io.WriteString(c, followUpRequest)
	expectBytes(t, c, "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
	expectEnd(t, c)
	p.stop()
	row.finish(t)
}

// wireTimeout limits waits that only expire if the test fails.
const wireTimeout = 20 * time.Second

func dialWire(t *testing.T, p *testProxy) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(wireTimeout))
	return c
}

// finalStatusRE matches the status lines of final responses.
var finalStatusRE = regexp.MustCompile(`HTTP/1\.1 [2-5]\d\d [^\r]*\r\n`)

// withDateFields adds a Date placeholder to each final response that has no Date.
func withDateFields(want string) string {
	date := "Date: " + strings.Repeat("~", len(http.TimeFormat)) + "\r\n"
	return strings.ReplaceAll(finalStatusRE.ReplaceAllString(want, "${0}"+date), date+"Date: ", "Date: ")
}

// expectBytes reads want from c, and fails the test on the first difference.
func expectBytes(t *testing.T, c net.Conn, want string) {
	t.Helper()
	want = withDateFields(want)
	got := make([]byte, 0, len(want)+1)
	for len(got) < len(want) {
		n, err := c.Read(got[len(got):len(want)])
		if got = got[:len(got)+n]; err != nil || !matchesPrefix(got, want) {
			t.Fatalf("the client received\n%q, %v, want\n%q", got, err, want)
		}
	}
}

func expectEnd(t *testing.T, c net.Conn) {
	t.Helper()
	if rest, err := io.ReadAll(c); err != nil || len(rest) > 0 {
		t.Errorf("the client received %q, %v, want EOF", rest, err)
	}
	closeWithReset(c)
}

// closeWithReset closes a finished connection without TIME_WAIT. Thousands of tests would otherwise
// exhaust the ports.
func closeWithReset(c net.Conn) {
	c.(*net.TCPConn).SetLinger(0) // fails only on a closed connection
	c.Close()
}

// matchesPrefix reports whether b is a prefix of want, in which # matches any hex digit and ~ any
// character of a date.
func matchesPrefix(b []byte, want string) bool {
	if len(b) > len(want) {
		return false
	}
	for i, x := range b {
		if x != want[i] && !(want[i] == '#' && strings.IndexByte("0123456789abcdef", x) >= 0) && !(want[i] == '~' && x >= ' ' && x < 127) {
			return false
		}
	}
	return true
}

// wireRow is a row that compares its input with the expected bytes.
type wireRow struct {
	l         net.Listener
	steps     []upstreamStep
	delivered chan struct{} // closed once the client has received its responses
	late      chan struct{} // closed once the late reply has been sent
	serving   sync.WaitGroup

	mu            sync.Mutex
	at            int // index of the next step
	finalConnAddr string
	faults        []string
}

func startWireRow(t *testing.T, steps []upstreamStep) *wireRow {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &wireRow{l: l, steps: steps, delivered: make(chan struct{}), late: make(chan struct{})}
	r.serving.Go(r.accept)
	t.Cleanup(func() {
		l.Close()
		r.serving.Wait()
	})
	return r
}

func (r *wireRow) accept() {
	for {
		c, err := r.l.Accept()
		if err != nil {
			return
		}
		r.mu.Lock()
		last := c.RemoteAddr().String() == r.finalConnAddr
		r.mu.Unlock()
		if last {
			closeWithReset(c)
			return
		}
		x, ok := r.next(true) // called here, where connections are still in order
		r.serving.Go(func() { r.serveConn(c.(*net.TCPConn), x, ok) })
	}
}

// serveConn runs the steps of one connection, starting with x. ok is false if no step expects this
// connection.
func (r *wireRow) serveConn(c *net.TCPConn, x upstreamStep, ok bool) {
	defer c.Close()
	c.SetDeadline(time.Now().Add(wireTimeout))
	if !ok {
		r.fault("the row got an unexpected connection")
	}
	for ; ; x, ok = r.next(false) {
		if !ok {
			b := make([]byte, 4096)
			if n, _ := c.Read(b); n > 0 {
				r.fault("the row received unexpected data %q", b[:n])
			}
			closeWithReset(c)
			return
		}
		want := strings.ReplaceAll(x.expect, "{proxy}", proxyFields)
		if got, ok := readExpected(c, want); !ok {
			r.fault("the row received\n%q, want\n%q", got, want)
			return
		}
		if _, err := io.WriteString(c, x.reply); err != nil {
			r.fault("the row failed to send %q: %v", x.reply, err)
		}
		if x.lateReply != "" {
			r.sendLate(c, x.lateReply)
		}
		if x.hangup {
			return
		}
	}
}

// next returns the next step if it belongs to this connection.
func (r *wireRow) next(first bool) (upstreamStep, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.at == len(r.steps) || first != (r.at == 0 || r.steps[r.at].newConn || r.steps[r.at-1].hangup) {
		return upstreamStep{}, false
	}
	r.at++
	return r.steps[r.at-1], true
}

// readExpected reads want, and stops at the first difference.
func readExpected(c net.Conn, want string) (got []byte, ok bool) {
	b := make([]byte, len(want)+4096)
	n := 0
	for n < len(want) {
		m, err := c.Read(b[n:])
		if n += m; err != nil || !matchesPrefix(b[:n], want) {
			return b[:n], false
		}
	}
	return b[:n], true
}

// sendLate sends unsolicited data and waits until the proxy's side has acknowledged it, or has reset
// the connection.
func (r *wireRow) sendLate(c *net.TCPConn, late string) {
	defer close(r.late)
	<-r.delivered
	io.WriteString(c, late)
	raw, err := c.SyscallConn()
	if err != nil {
		r.fault("%v", err)
		return
	}
	for end, left := time.Now().Add(wireTimeout), 1; left > 0; {
		if info, _ := tcpInfo(raw); info.State == unix.BPF_TCP_CLOSE {
			return
		}
		raw.Control(func(fd uintptr) { left, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
		if err != nil || time.Now().After(end) {
			r.fault("%d late bytes were not acknowledged: %v", left, err)
			return
		}
	}
}

func (r *wireRow) awaitLateReply(t *testing.T) {
	if slices.ContainsFunc(r.steps, func(x upstreamStep) bool { return x.lateReply != "" }) {
		select {
		case <-r.late:
		case <-time.After(wireTimeout):
			t.Error("the row did not send its late reply")
		}
	}
}

func (r *wireRow) fault(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.faults = append(r.faults, fmt.Sprintf(format, args...))
}

// finish is called after the proxy has stopped. It opens one last connection, which is accepted
// after all of the proxy's, to be sure that none is still pending.
func (r *wireRow) finish(t *testing.T) {
	t.Helper()
	r.mu.Lock()
	c, err := net.Dial("tcp", r.l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	r.finalConnAddr = c.LocalAddr().String()
	r.mu.Unlock()
	r.serving.Wait()
	c.Close()
	for _, f := range r.faults {
		t.Error(f)
	}
	if r.at < len(r.steps) {
		t.Errorf("the row never received %q", r.steps[r.at].expect)
	}
}
