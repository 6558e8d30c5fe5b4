package proxy

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"orch/scripts/testkit/testutil"
)

// http2Client returns a client that only uses HTTP/2.
func http2Client(t *testing.T) *http.Client {
	tr := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, Protocols: new(http.Protocols)}
	tr.Protocols.SetHTTP2(true)
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: testTimeout}
}

// TestHTTP2Streams checks that HTTP/2 requests stream, and preserve the raw query, early hints, and
// trailers in both directions.
func TestHTTP2Streams(t *testing.T) {
	seen := make(chan string)
	row := startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		http.NewResponseController(w).EnableFullDuplex()
		w.Header().Set("Link", "</a.css>")
		w.WriteHeader(http.StatusEarlyHints)
		await(t, seen, "the hint")
		w.Header().Set("Trailer", "X-Sum")
		in := bufio.NewScanner(r.Body)
		for in.Scan() {
			fmt.Fprintf(w, "echo %s of %s\n", in.Text(), r.URL.RawQuery)
			http.NewResponseController(w).Flush()
		}
		w.Header().Set("X-Sum", r.Trailer.Get("X-Sum"))
	})
	addr := startTLS(t, t.TempDir(), withoutBuffer(untimedTable(row)))
	body, client := io.Pipe()
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
		Got1xxResponse: func(code int, h textproto.MIMEHeader) error {
			if code == http.StatusEarlyHints {
				seen <- h.Get("Link")
			}
			return nil
		},
	}), "POST", "https://"+addr+"/x?a;b=%zz", body)
	if err != nil {
		t.Fatal(err)
	}
	req.Trailer = http.Header{"X-Sum": nil}
	go io.WriteString(client, "0\n")
	resp, err := http2Client(t).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	out := bufio.NewReader(resp.Body)
	for i := range 3 {
		if i > 0 {
			fmt.Fprintln(client, i)
		}
		want := fmt.Sprintf("echo %d of a;b=%%zz\n", i)
		if line, err := out.ReadString('\n'); err != nil || line != want {
			t.Fatalf("%q, %v; want %q", line, err, want)
		}
	}
	req.Trailer.Set("X-Sum", "1")
	client.Close()
	if rest, err := io.ReadAll(out); err != nil || len(rest) > 0 {
		t.Errorf("unexpected data %q, %v", rest, err)
	}
	if got := resp.Trailer.Get("X-Sum"); resp.ProtoMajor != 2 || got != "1" {
		t.Errorf("%s, trailer %q", resp.Proto, got)
	}
}

// TestHTTP2QuietTimeout checks that a row may pause within a response, but not for longer
// than ResponseIdleTimeout.
func TestHTTP2QuietTimeout(t *testing.T) {
	t.Parallel()
	const pause = 200 * time.Millisecond
	registry := prometheus.NewRegistry()
	p, addr := startTLSWithConfig(t, Config{ResponseIdleTimeout: 5 * pause, Registry: registry}, untimedTable(startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		tick := time.NewTicker(pause)
		defer tick.Stop()
		for range 6 { // longer than the timeout in total
			io.WriteString(w, "x")
			w.(http.Flusher).Flush()
			<-tick.C
		}
		if r.URL.Path == "/silent" {
			<-r.Context().Done() // until the proxy cancels the request
		}
	})))
	defer p.stop()
	client := http2Client(t)
	for path, wantComplete := range map[string]bool{"/": true, "/silent": false} {
		resp, err := client.Get("https://" + addr + path)
		if err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(resp.Body); string(b) != "xxxxxx" || (err == nil) != wantComplete {
			t.Errorf("%s: %q, %v", path, b, err)
		}
		resp.Body.Close()
	}
	testutil.WaitFor(t, "the row is released", func() bool { return len(p.InFlight()) == 0 })
	awaitMetrics(t, registry, `orch_proxy_limits_total{limit="quiet_time"} 1`)
}

// startTLSWithConfig runs a proxy with the given configuration on a TLS port.
func startTLSWithConfig(t *testing.T, cfg Config, table Table) (p *testProxy, addr string) {
	t.Helper()
	cert, key := writeCertFiles(t, t.TempDir(), 1)
	l, err := Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	secure, err := NewTLSListener(l, cert, key, os.ReadFile)
	if err != nil {
		t.Fatal(err)
	}
	cfg.Node, cfg.DrainTimeout = "n1", cmp.Or(cfg.DrainTimeout, 2*time.Second)
	p = &testProxy{suspected: &suspectRecorder{}}
	p.Proxy = New(cfg, nodeTurns{&turnCounter{}, "n1"}, p.suspected)
	p.SetTable(table)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx, secure) }()
	p.stop = func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	return p, l.Addr().String()
}

// TestHTTP2Drains checks that HTTP/2 requests in flight at shutdown complete.
func TestHTTP2Drains(t *testing.T) {
	entered, release := make(chan struct{}), make(chan struct{})
	p, addr := startTLSWithConfig(t, Config{DrainTimeout: testTimeout}, untimedTable(startBackend(t, 1, func(w http.ResponseWriter, _ *http.Request) {
		close(entered)
		<-release
		io.WriteString(w, "late")
	})))
	client := http2Client(t)
	type result struct {
		body string
		err  error
	}
	done := make(chan result, 1)
	go func() {
		resp, err := client.Get("https://" + addr + "/")
		if err != nil {
			done <- result{err: err}
			return
		}
		b, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		done <- result{string(b), err}
	}()
	<-entered
	stopped := make(chan struct{})
	go func() { p.stop(); close(stopped) }()
	testutil.WaitFor(t, "the drain starts", p.clients.stopping.Load)
	close(release)
	if r := await(t, done, "the response"); r.err != nil || r.body != "late" {
		t.Errorf("unexpected data %q, %v", r.body, r.err)
	}
	await(t, stopped, "shutdown")
}

// http2TestConn is an HTTP/2 client connection that a test drives frame by frame.
type http2TestConn struct {
	*http2.Framer
	t    *testing.T
	conn net.Conn
	next uint32
}

// dialHTTP2 opens a connection with the given initial stream window.
func dialHTTP2(t *testing.T, addr string, window uint32) *http2TestConn {
	t.Helper()
	c, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(testTimeout))
	return beginHTTP2(t, c, window)
}

// beginHTTP2 sends the connection preface on c.
func beginHTTP2(t *testing.T, c net.Conn, window uint32) *http2TestConn {
	t.Helper()
	io.WriteString(c, http2.ClientPreface)
	f := &http2TestConn{http2.NewFramer(c, c), t, c, 1}
	f.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	if err := f.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: window}); err != nil {
		t.Fatal(err)
	}
	return f
}

// sendHeaders starts a stream with the given name and value pairs, and returns its ID.
func (c *http2TestConn) sendHeaders(end bool, pairs ...string) uint32 {
	c.t.Helper()
	var b bytes.Buffer
	e := hpack.NewEncoder(&b)
	for i := 0; i < len(pairs); i += 2 {
		e.WriteField(hpack.HeaderField{Name: pairs[i], Value: pairs[i+1]})
	}
	id := c.next
	c.next += 2

	const frameSize = 16 << 10 // what every peer accepts
	part := b.Next(frameSize)
	first := http2.HeadersFrameParam{StreamID: id, BlockFragment: part, EndStream: end, EndHeaders: b.Len() == 0}
	err := c.WriteHeaders(first)
	for err == nil && b.Len() > 0 {
		part = b.Next(frameSize)
		err = c.WriteContinuation(id, b.Len() == 0, part)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return id
}

// readStatus returns the status of a stream's response, or the error code if it is reset.
func (c *http2TestConn) readStatus(id uint32) string {
	c.t.Helper()
	for {
		frame, err := c.ReadFrame()
		if err != nil {
			c.t.Fatal(err)
		}
		switch frame := frame.(type) {
		case *http2.SettingsFrame:
			if !frame.IsAck() {
				c.WriteSettingsAck()
			}
		case *http2.MetaHeadersFrame:
			if frame.StreamID == id {
				return frame.PseudoValue("status")
			}
		case *http2.RSTStreamFrame:
			if frame.StreamID == id {
				return frame.ErrCode.String()
			}
		}
	}
}

// TestHTTP2RejectsInvalidAuthority also covers a Host that disagrees with :authority. Both would
// otherwise reach the row in Host and the forwarding headers.
func TestHTTP2RejectsInvalidAuthority(t *testing.T) {
	received := make(chan string, 8)
	p, addr := startTLSWithConfig(t, Config{}, actsTable(1, startBackend(t, 1, func(_ http.ResponseWriter, r *http.Request) {
		received <- r.Host + " | " + r.Header.Get("Forwarded") + " | " + r.Header.Get("X-Forwarded-Host")
	})))
	defer p.stop()
	f := dialHTTP2(t, addr, 1<<16)
	pairs := func(authority string, more ...string) []string {
		return append([]string{":method", "GET", ":scheme", "https", ":path", "/", ":authority", authority}, more...)
	}
	for _, bad := range [][]string{
		pairs(`a", for=6.6.6.6;host="b`), pairs("a b"), pairs("a:b:c"), pairs("a/b"), pairs("h", "host", "other"),
	} {
		if status := f.readStatus(f.sendHeaders(true, bad...)); status == "200" {
			t.Errorf("%q: status = %s, want a rejection", bad[7:], status)
		}
	}
	for _, good := range [][]string{pairs("h"), pairs("h", "host", "H"), pairs("[::1]:8443")} {
		if status := f.readStatus(f.sendHeaders(true, good...)); status != "200" {
			t.Errorf("%q: status = %s, want 200", good[7:], status)
			continue
		}
		host := good[7]
		if got, want := await(t, received, "the request"), fmt.Sprintf(`%s | for=127.0.0.1;host="%[1]s";proto=https | %[1]s`, host); got != want {
			t.Errorf("the row received %q, want %q", got, want)
		}
	}
	if len(received) > 0 {
		t.Errorf("the row received an extra request: %q", <-received)
	}
}

// TestHTTP2HeaderLimits checks that the HTTP/1.1 limits on targets and fields also apply.
func TestHTTP2HeaderLimits(t *testing.T) {
	p, addr := startTLSWithConfig(t, Config{MaxTarget: 256, MaxHeaderFields: 16}, actsTable(1, startBackend(t, 1, nil)))
	defer p.stop()
	client := http2Client(t)
	for name, c := range map[string]struct {
		path   string
		fields int
		want   int
	}{
		"within":          {"/" + strings.Repeat("x", 200), 8, 200},
		"a long target":   {"/" + strings.Repeat("x", 300), 0, 414},
		"too many fields": {"/", 30, 431},
	} {
		req, err := http.NewRequestWithContext(t.Context(), "GET", "https://"+addr+c.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		for i := range c.fields {
			req.Header.Set(fmt.Sprint("X-", i), "y")
		}
		resp, err := client.Do(req)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		resp.Body.Close()
		if resp.StatusCode != c.want {
			t.Errorf("%s: %s", name, resp.Status)
		}
	}
}

// TestHTTP2RequestBodyTimeouts checks that a slow body is accepted, but one that stalls or falls
// below the minimum rate is not.
func TestHTTP2RequestBodyTimeouts(t *testing.T) {
	t.Parallel()
	slow := func(bytes int) (io.Reader, func()) { // one byte per tick
		r, w := io.Pipe()
		done := make(chan struct{})
		go func() {
			defer close(done)
			defer w.Close()
			tick := time.NewTicker(100 * time.Millisecond)
			defer tick.Stop()
			for range bytes {
				<-tick.C
				if _, err := w.Write([]byte("x")); err != nil {
					return
				}
			}
		}()
		return r, func() { r.Close(); <-done }
	}
	for name, c := range map[string]struct {
		cfg  Config
		stop bool
		size int
		want int
	}{
		"slower than the response timeout": {size: 12, want: 200},
		"stops":                            {cfg: Config{BodyTimeout: 300 * time.Millisecond}, stop: true, want: 408},
		"trickles":                         {cfg: Config{MinBodyRate: 1000, MinBodyAfter: time.Second}, size: 1000, want: 408},
	} {
		t.Run(name, func(t *testing.T) {
			table := actsTable(1, startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) }))
			table.Services[0].Timeout = 600 * time.Millisecond
			p, addr := startTLSWithConfig(t, c.cfg, withoutBuffer(table)) // it would be read ahead for 30 s
			defer p.stop()
			body, end := slow(c.size)
			defer end()
			if c.stop {
				r, w := io.Pipe()
				defer w.Close()
				body = r
			}
			resp, err := http2Client(t).Post("https://"+addr+"/", "text/plain", body)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if resp.StatusCode != c.want {
				t.Errorf("status = %s, want %d", resp.Status, c.want)
			}
		})
	}
}

// TestHTTP2WriteTimeout checks that a client that does not read releases its row, while one that
// merely waits for the row is not cut off.
func TestHTTP2WriteTimeout(t *testing.T) {
	pause := 300 * time.Millisecond
	release := make(chan struct{})
	p, addr := startTLSWithConfig(t, Config{BodyTimeout: pause}, untimedTable(startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/events" {
			io.WriteString(w, "one\n")
			w.(http.Flusher).Flush()
			<-release
			io.WriteString(w, "two\n")
			return
		}
		w.Write(randomBytes(1 << 20))
	})))
	defer p.stop()
	f := dialHTTP2(t, addr, 0)
	id := f.sendHeaders(true, ":method", "GET", ":scheme", "https", ":path", "/", ":authority", "h")
	if status := f.readStatus(id); status != "200" {
		t.Fatalf("status = %s, want 200", status)
	}
	if status := f.readStatus(id); status != http2.ErrCodeInternal.String() {
		t.Errorf("the stream ended with %s, want INTERNAL_ERROR", status)
	}
	testutil.WaitFor(t, "the row is released", func() bool { return len(p.InFlight()) == 0 })

	resp, err := http2Client(t).Get("https://" + addr + "/events")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	awaitSweep(t, p.Proxy, 3*pause)
	close(release)
	if b, err := io.ReadAll(resp.Body); err != nil || string(b) != "one\ntwo\n" {
		t.Errorf("unexpected data %q, %v", b, err)
	}
}
