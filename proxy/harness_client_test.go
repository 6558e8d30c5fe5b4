package proxy

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
)

var testClients sync.Map // by test

// testClient returns the test's own client. With a shared one, closing its idle connections can fail
// the request of another test.
func testClient(t testing.TB) *http.Client {
	if c, found := testClients.Load(t); found {
		return c.(*http.Client)
	}
	c, found := testClients.LoadOrStore(t, &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}, Timeout: 10 * time.Second})
	if !found {
		t.Cleanup(c.(*http.Client).CloseIdleConnections)
	}
	return c.(*http.Client)
}

func doRequest(t *testing.T, method, url, body string) (*http.Response, string) {
	t.Helper()
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := testClient(t).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(testClient(t).CloseIdleConnections)
	return resp, string(b)
}

// protocolPair is a client's protocol and a container's. Each pair takes its own path through the
// proxy, and a service's options must work on all of them.
type protocolPair struct{ secure, clientHTTP2, rowHTTP2 bool }

func forEachProtocolPair(t *testing.T, test func(*testing.T, protocolPair)) {
	t.Run("http1", func(t *testing.T) { test(t, protocolPair{}) })
	t.Run("http1 TLS", func(t *testing.T) { test(t, protocolPair{secure: true}) })
	t.Run("h2c", func(t *testing.T) { test(t, protocolPair{clientHTTP2: true}) })
	t.Run("http2 TLS", func(t *testing.T) { test(t, protocolPair{secure: true, clientHTTP2: true}) })
	t.Run("http2 container", func(t *testing.T) { test(t, protocolPair{secure: true, clientHTTP2: true, rowHTTP2: true}) })
}

func (pp protocolPair) startRow(t testing.TB, number int, f http.HandlerFunc) Row {
	s := httptest.NewUnstartedServer(f)
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetHTTP1(!pp.rowHTTP2)
	s.Config.Protocols.SetUnencryptedHTTP2(pp.rowHTTP2)
	s.Start()
	t.Cleanup(s.Close)
	return Row{Number: number, Generation: 1, Node: "n1", Addr: s.Listener.Addr().String(), Direct: true, HTTP2: pp.rowHTTP2}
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
	p := requestPath{}.startWithConfig(t, cfg, table)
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
