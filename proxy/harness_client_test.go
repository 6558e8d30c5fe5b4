package proxy

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// protocolPair is a path through the proxy: a client's protocol and a container's. Every rule must hold on all of them.
type protocolPair struct{ secure, clientHTTP2, rowHTTP2 bool }

var protocolPairs = []protocolPair{
	{}, {rowHTTP2: true}, {clientHTTP2: true}, {clientHTTP2: true, rowHTTP2: true},
	{secure: true}, {secure: true, clientHTTP2: true},
}

func (pp protocolPair) String() string {
	names := map[bool]string{false: "http1", true: "http2"}
	name := names[pp.clientHTTP2] + " to " + names[pp.rowHTTP2]
	if pp.secure {
		name += " with TLS"
	}
	return name
}

// pairTest is a test of one pair. It must not call t.Parallel, because it already runs beside the other pairs.
type pairTest func(*testing.T, protocolPair)

// forEachPairThat runs test on the pairs that match, all at once, and waits for them.
func forEachPairThat(t *testing.T, matches func(protocolPair) bool, test pairTest) {
	var running sync.WaitGroup
	for _, pp := range protocolPairs {
		if matches(pp) {
			running.Go(func() { t.Run(pp.String(), func(t *testing.T) { test(t, pp) }) })
		}
	}
	running.Wait()
}

// forEachProtocolPair includes TLS, so test must get its client from start.
func forEachProtocolPair(t *testing.T, test pairTest) {
	forEachPairThat(t, func(protocolPair) bool { return true }, test)
}

// forEachPlainPair covers the four paths without TLS.
func forEachPlainPair(t *testing.T, test pairTest) {
	forEachPairThat(t, func(pp protocolPair) bool { return !pp.secure }, test)
}

// forEachRowProtocol is for a test whose client must use HTTP/1.1.
func forEachRowProtocol(t *testing.T, test pairTest) {
	forEachPairThat(t, func(pp protocolPair) bool { return !pp.secure && !pp.clientHTTP2 }, test)
}

// forEachClientProtocol is for a test whose rows must use HTTP/1.1.
func forEachClientProtocol(t *testing.T, test pairTest) {
	forEachPairThat(t, func(pp protocolPair) bool { return !pp.secure && !pp.rowHTTP2 }, test)
}

// forEachHTTP2Client is for a test of what only HTTP/2 clients have. It includes TLS.
func forEachHTTP2Client(t *testing.T, test pairTest) {
	forEachPairThat(t, func(pp protocolPair) bool { return pp.clientHTTP2 }, test)
}

// startRow starts a row that is served by f, or responds with its number if f is nil.
func (pp protocolPair) startRow(t testing.TB, number int, f http.HandlerFunc) Row {
	row, _ := pp.startStoppableRow(t, number, f)
	return row
}

type rowConnKey struct{}

// startStoppableRow also returns a function that stops the row at once, as if its container had died.
func (pp protocolPair) startStoppableRow(t testing.TB, number int, f http.HandlerFunc) (row Row, stop func()) {
	if f == nil {
		f = func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/health" {
				fmt.Fprint(w, number)
			}
		}
	}

	s := httptest.NewUnstartedServer(f)
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetHTTP1(!pp.rowHTTP2)
	s.Config.Protocols.SetUnencryptedHTTP2(pp.rowHTTP2)
	s.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, rowConnKey{}, c)
	}
	s.Start()
	t.Cleanup(s.Close)

	row = pp.rowAt(number, s.Listener.Addr().String())
	return row, func() { s.Config.Close() }
}

func (pp protocolPair) rowAt(number int, addr string) Row {
	return Row{Number: number, Generation: 1, Node: "n1", Addr: addr, Direct: true, HTTP2: pp.rowHTTP2}
}

// startRows starts n rows that respond with their numbers.
func (pp protocolPair) startRows(t testing.TB, n int) (rows []Row) {
	for i := range n {
		rows = append(rows, pp.startRow(t, i+1, nil))
	}
	return rows
}

// dropConnection closes the connection on which a row has got r. In HTTP/2, a panic would only reset the stream.
func dropConnection(r *http.Request) { r.Context().Value(rowConnKey{}).(net.Conn).Close() }

// killRow stops the row that has got r, as if its container had died.
func killRow(r *http.Request) { r.Context().Value(http.ServerContextKey).(*http.Server).Close() }

type testClientKey struct {
	t     testing.TB
	http2 bool
}

var testClients sync.Map // by testClientKey

// client returns the test's own client for a port without TLS. With a shared one, closing its idle connections can
// fail the request of another test. It follows no redirects.
func (pp protocolPair) client(t testing.TB) *http.Client {
	key := testClientKey{t, pp.clientHTTP2}
	if c, found := testClients.Load(key); found {
		return c.(*http.Client)
	}

	transport := &http.Transport{MaxIdleConnsPerHost: 64, Protocols: new(http.Protocols)}
	transport.Protocols.SetHTTP1(!pp.clientHTTP2)
	transport.Protocols.SetUnencryptedHTTP2(pp.clientHTTP2)
	c, found := testClients.LoadOrStore(key, &http.Client{
		Transport: transport, Timeout: testTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	})
	if !found {
		t.Cleanup(transport.CloseIdleConnections)
	}
	return c.(*http.Client)
}

// do sends a request with the pair's client, and reads the response. fields alternates between names and values.
func (pp protocolPair) do(t *testing.T, method, url, body string, fields ...string) (*http.Response, string) {
	t.Helper()
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for field := range slices.Chunk(fields, 2) {
		req.Header.Add(field[0], field[1])
	}
	req.Host = req.Header.Get("Host")

	resp, err := pp.client(t).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	t.Cleanup(pp.client(t).CloseIdleConnections) // before the proxy stops
	return resp, readText(t, resp.Body)
}

// testClient is the client for HTTP/1.1.
func testClient(t testing.TB) *http.Client { return protocolPair{}.client(t) }

// doRequest is do for HTTP/1.1.
func doRequest(t *testing.T, method, url, body string) (*http.Response, string) {
	t.Helper()
	return protocolPair{}.do(t, method, url, body)
}

// rawStatus sends a request without a body exactly as given, which net/http's client would not. It returns the
// status code, or the error code of a stream that is reset.
func (pp protocolPair) rawStatus(t *testing.T, p *testProxy, method, target string, fields ...string) string {
	t.Helper()
	conn := dialProxy(t, p)
	defer conn.Close()

	if pp.clientHTTP2 {
		c := beginHTTP2(t, conn.TCPConn, 1<<16)
		pseudo := []string{":method", method, ":scheme", "http", ":authority", "h", ":path", target}
		return c.readStatus(c.sendHeaders(true, append(pseudo, fields...)...))
	}

	header := method + " " + target + " HTTP/1.1\r\nHost: h\r\n"
	for field := range slices.Chunk(fields, 2) {
		header += field[0] + ": " + field[1] + "\r\n"
	}
	conn.send(header + "\r\n")

	resp, err := http.ReadResponse(conn.in, nil)
	if err != nil {
		t.Fatal(err)
	}
	return strconv.Itoa(resp.StatusCode)
}

// optionClient is a client of its own proxy. It neither decompresses nor keeps cookies.
type optionClient struct {
	proxy     *testProxy
	url       string
	transport *http.Transport
}

func (pp protocolPair) start(t testing.TB, cfg Config, table Table) *optionClient {
	t.Helper()
	cfg.DialTimeout = testTimeout
	p := startWithConfig(t, cfg, table)
	c := &optionClient{proxy: p, url: p.url, transport: &http.Transport{
		Protocols: new(http.Protocols), DisableCompression: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}}
	c.transport.Protocols.SetHTTP1(!pp.clientHTTP2)
	c.transport.Protocols.SetHTTP2(pp.clientHTTP2)
	c.transport.Protocols.SetUnencryptedHTTP2(pp.clientHTTP2)
	t.Cleanup(c.transport.CloseIdleConnections)
	if pp.secure {
		cert, key := writeCertFiles(t, t.TempDir(), 1)
		c.url = "https://" + addListener(t, p, "127.0.0.1:0", func(l net.Listener) net.Listener {
			secure, err := NewTLSListener(l, cert, key, os.ReadFile)
			if err != nil {
				t.Fatal(err)
			}
			return secure
		})
	}
	return c
}

// send returns a response whose body is unread. fields alternates between names and values.
func (c *optionClient) send(t *testing.T, method, target string, body io.Reader, fields ...string) *http.Response {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, c.url+target, body)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(fields); i += 2 {
		req.Header.Add(fields[i], fields[i+1])
	}
	resp, err := (&http.Client{Transport: c.transport, Timeout: testTimeout}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	return resp
}

func (c *optionClient) get(t *testing.T, target string, fields ...string) (*http.Response, string) {
	t.Helper()
	resp := c.send(t, "GET", target, nil, fields...)
	return resp, readText(t, resp.Body)
}

func readText(t *testing.T, r io.Reader) string {
	t.Helper()
	b, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
