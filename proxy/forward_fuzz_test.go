package proxy

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/proxy/http1"
)

// recordingRow records the complete requests that it receives, as net/http parses them, and any
// parse errors.
type recordingRow struct {
	mu   sync.Mutex
	seen []parsedMessage
	bad  []string
}

func (r *recordingRow) take() (seen []parsedMessage, bad []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	seen, bad = r.seen, r.bad
	r.seen, r.bad = nil, nil
	return seen, bad
}

// serve responds to every request on a connection with 200.
func (r *recordingRow) serve(c net.Conn) {
	defer c.Close()
	in := bufio.NewReader(c)
	for {
		if _, err := in.Peek(1); err != nil {
			return
		}
		req, err := http.ReadRequest(in)
		if err != nil {
			r.mu.Lock()
			r.bad = append(r.bad, err.Error())
			r.mu.Unlock()
			return
		}
		if req.Header.Get("Expect") != "" {
			io.WriteString(c, "HTTP/1.1 100 Continue\r\n\r\n")
		}
		body, err := io.ReadAll(req.Body)
		if err != nil {
			return // the client did not finish the body
		}
		r.mu.Lock()
		r.seen = append(r.seen, parsedMessage{
			method: req.Method, target: req.RequestURI, host: req.Host, fields: comparableFields(req),
			body: string(body),
		})
		r.mu.Unlock()
		length := "0"
		if req.Method == http.MethodHead {
			length = "5"
		}
		io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: "+length+"\r\n\r\n")
	}
}

// comparableFields returns the request fields that both proxies must forward alike. It leaves out framing, and the
// fields that only orch adds or removes.
func comparableFields(r *http.Request) string {
	var out []string
	for name, values := range r.Header {
		if id := http1.ClassifyField([]byte(name)); (id != http1.FieldOther && id != http1.FieldDate) || name == "User-Agent" {
			continue
		}
		out = append(out, name+": "+strings.Join(values, " | "))
	}
	slices.Sort(out)
	return strings.Join(out, "\n")
}

// proxyPair is the proxy and referenceProxy, each in front of its own recordingRow.
type proxyPair struct {
	orchAddrs     [2]string // without and with Service.Buffer
	reference     *memListener
	rows          [2]*recordingRow
	exchangeCount int
}

func newProxyPair(f testing.TB) *proxyPair {
	pair := &proxyPair{reference: newMemListener()}
	var rows [2]Row
	for i := range rows {
		pair.rows[i] = &recordingRow{}
		rows[i] = scriptedRow(f, 1, func(c *scriptedConn) {
			c.SetDeadline(time.Time{})
			pair.rows[i].serve(c.TCPConn)
		})
	}

	var p *testProxy
	for i, buffer := range []bool{false, true} {
		// Connections to the row are kept, so that leftover bytes would show up in the next request.
		service := Service{Name: "acts", Routes: []string{"/"}, Mode: "leased", Rows: rows[:1], Buffer: buffer}
		p = startWithConfig(f, Config{Hold: time.Millisecond}, Table{Index: 1, Services: []Service{service}})
		pair.orchAddrs[i] = strings.TrimPrefix(p.url, "http://")
	}

	transport := &http.Transport{DisableCompression: true}
	server := &http.Server{Handler: referenceProxy(p.Proxy, rows[1].Addr, transport), MaxHeaderBytes: http1.MaxHeaderBytes}
	var serving sync.WaitGroup
	serving.Go(func() { server.Serve(pair.reference) })
	f.Cleanup(func() {
		server.Close()
		serving.Wait()
		transport.CloseIdleConnections()
	})
	return pair
}

// exchangeResult is the outcome of a client's input to one of them.
type exchangeResult struct {
	seen       []parsedMessage
	bad        []string
	responses  []byte
	rejections int // error responses from the proxy itself
}

func (p *proxyPair) sendToBoth(t testing.TB, b []byte) (orch, reference exchangeResult) {
	t.Helper()
	// Use a different loopback address each time, or closed connections would exhaust its ports.
	p.exchangeCount++
	from := net.IPv4(127, 1, byte(p.exchangeCount>>8), byte(p.exchangeCount))
	orch.responses = sendAndHalfClose(t, from, p.orchAddrs[len(b)%2], b) // the same for the same input
	orch.seen, orch.bad = p.rows[0].take()
	var err error
	if reference.responses, err = p.reference.serve(from, b); err != nil {
		t.Fatal(err)
	}
	reference.seen, reference.bad = p.rows[1].take()
	for _, c := range []*exchangeResult{&orch, &reference} {
		c.rejections = len(errorStatusRE.FindAll(c.responses, -1))
	}
	return orch, reference
}

// sendAndHalfClose sends b, half-closes the connection, and reads until EOF.
func sendAndHalfClose(t testing.TB, from net.IP, addr string, b []byte) []byte {
	t.Helper()
	c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: from}}).Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(20 * time.Second))
	c.Write(b) // fails if the proxy has already rejected the request
	c.(*net.TCPConn).CloseWrite()
	got, err := io.ReadAll(c)
	if e, ok := err.(net.Error); ok && e.Timeout() {
		t.Fatalf("%q: the connection was not closed; received %q", b, got)
	}
	return got
}

// requireSame checks that both rows received the same requests, unless orch rejected one
// and stopped reading, or the difference is known.
func (p *proxyPair) requireSame(t *testing.T, b []byte) {
	t.Helper()
	for _, v := range p.compare(t, b) {
		v.requireExplained(t, kindExchange)
	}
}

// compare returns the requests that reached the two rows differently.
func (p *proxyPair) compare(t testing.TB, b []byte) (out []*comparison) {
	t.Helper()
	orch, reference := p.sendToBoth(t, b)
	if len(orch.bad) > 0 || len(reference.bad) > 0 {
		t.Fatalf("%q was forwarded in unparsable form: orch %q, net/http %q", b, orch.bad, reference.bad)
	}
	if n := bytes.Count(orch.responses, []byte("HTTP/1.1 200 OK\r\n")); n != len(orch.seen) {
		t.Fatalf("%q: the row received %d requests, but the client got %d responses: %q",
			b, len(orch.seen), n, orch.responses)
	}
	for i := range max(len(orch.seen), len(reference.seen)) {
		v := &comparison{in: b}
		switch {
		case i >= len(orch.seen):
			if orch.rejections == 0 {
				t.Fatalf("%q: orch silently dropped a request; net/http forwarded %+v", b, reference.seen[i])
			}
			return out // orch may reject anything
		case i >= len(reference.seen):
			if v.orch, v.referenceErr = orch.seen[i], errRejected; reference.rejections == 0 {
				t.Fatalf("%q: net/http silently dropped a request; orch forwarded %+v", b, orch.seen[i])
			}
			return append(out, v)
		}
		if v.orch, v.reference = orch.seen[i], reference.seen[i]; v.orch != v.reference {
			out = append(out, v)
		}
	}
	return out
}

var (
	errRejected   = errors.New("rejected")
	errorStatusRE = regexp.MustCompile(`HTTP/1\.[01] [45][0-9][0-9] `)
)

func FuzzExchange(f *testing.F) {
	for _, s := range ambiguousRequests {
		f.Add([]byte("GET /honest HTTP/1.1\r\nHost: h\r\n\r\n" + s))
	}
	for _, s := range []string{
		"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\nhelloGET /2 HTTP/1.1\r\nHost: h\r\n\r\n\r\n\r\nGET /3 HTTP/1.1\r\nHost: h\r\n\r\n",
		"POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\nTrailer: X\r\n\r\n5\r\nhello\r\n0\r\nX: y\r\n\r\nGET /2 HTTP/1.1\r\nHost: h\r\n\r\n",
		"HEAD / HTTP/1.0\r\nConnection: keep-alive\r\n\r\nGET /2 HTTP/1.0\r\n\r\nGET /3 HTTP/1.0\r\n\r\n",
		"POST / HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\nhelloGET /2 HTTP/1.1\r\nHost: h\r\n\r\n",
		"GET /ws HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nGET /2 HTTP/1.1\r\nHost: h\r\n\r\n",
		"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 50\r\n\r\nhello",
	} {
		f.Add([]byte(s))
	}
	pair := newProxyPair(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) < http1.MaxHeaderBytes/2 {
			pair.requireSame(t, b)
		}
	})
}

func FuzzComposedExchange(f *testing.F) {
	pair := newProxyPair(f)
	fuzzComposed(f, func(t *testing.T, c fuzzChoices) {
		var b bytes.Buffer
		for n := 0; len(c) > 0 && n < 4; n++ {
			b.WriteString(c.pick([]string{"", "", "", "", "", "", "\r\n", "\r\n\r\n", "\n"}))
			c.writeRequest(&b)
			switch c.pick([]string{"none", "length", "chunks"}) {
			case "length":
				b.WriteString("hello")
			case "chunks":
				c.writeChunks(&b)
			}
		}
		pair.requireSame(t, b.Bytes())
	})
}
