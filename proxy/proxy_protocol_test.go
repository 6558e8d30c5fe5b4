package proxy

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"

	"orch/scripts/testkit/testutil"
)

const (
	sampleProxyV1 = "PROXY TCP4 192.0.2.7 192.0.2.1 4000 80\r\n"
	// The source, destination and ports of sampleProxyV1.
	sampleProxyAddrs = "\xc0\x00\x02\x07\xc0\x00\x02\x01\x0f\xa0\x00\x50"
	// The method starts like a version 1 header.
	forwardedRequest = "PROPFIND / HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: 203.0.113.9\r\n\r\n"
)

func buildProxyV2(command, family byte, rest string) string {
	return proxyV2Signature + string(binary.BigEndian.AppendUint16([]byte{0x20 | command, family}, uint16(len(rest)))) + rest
}

// proxyHeaderCases has the X-Forwarded-For that each header leads to; "" means that it is rejected.
var proxyHeaderCases = map[string]struct{ header, want string }{
	"none":             {"", "127.0.0.1"},
	"empty line":       {"\r\n", "127.0.0.1"},
	"v1":               {sampleProxyV1, "192.0.2.7"},
	"v1 IPv6":          {"PROXY TCP6 2001:db8::7 2001:db8::1 4000 80\r\n", "2001:db8::7"},
	"v1 mapped":        {"PROXY TCP6 ::ffff:192.0.2.7 ::1 4000 80\r\n", "192.0.2.7"},
	"v1 trusted":       {"PROXY TCP4 198.51.100.1 192.0.2.1 4000 80\r\n", "203.0.113.9, 198.51.100.1"},
	"v1 unknown":       {"PROXY UNKNOWN\r\n", "127.0.0.1"},
	"v1 malformed":     {"PROXY TCP4 here there 1 2\r\n", ""},
	"v1 too large":     {"PROXY UNKNOWN " + strings.Repeat("x", 100) + "\r\n", ""},
	"v2":               {buildProxyV2(1, 0x11, sampleProxyAddrs), "192.0.2.7"},
	"v2 largest TLV":   {buildProxyV2(1, 0x11, sampleProxyAddrs+"\x04\x0f\xe1"+strings.Repeat("\n", 0xfe1)), "192.0.2.7"},
	"v2 local":         {buildProxyV2(0, 0, ""), "127.0.0.1"},
	"v2 local address": {buildProxyV2(0, 0x11, sampleProxyAddrs), "127.0.0.1"},
	"v2 unix":          {buildProxyV2(1, 0x31, strings.Repeat("x", 216)), "127.0.0.1"},
	"v2 short address": {buildProxyV2(1, 0x21, sampleProxyAddrs), ""},
	"v2 too large":     {buildProxyV2(1, 0x11, strings.Repeat("x", proxyV2MaxSize)), ""},
}

// balancedProxy accepts PROXY protocol headers from 127.0.0.1. Its HTTP service responds with
// X-Forwarded-For, and its TCP service speaks first.
type balancedProxy struct {
	*testProxy
	http, https, tcp, port, inside string
}

func startBalancedProxy(t *testing.T, cfg Config) balancedProxy {
	t.Helper()
	cfg.Node = "n1"
	cfg.ProxyProtocolFrom = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
	cfg.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("198.51.100.1/32")}
	table := actsTable(1, startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, r.Header.Get("X-Forwarded-For"))
	}))
	row := tcpEchoRow(t, 1)
	container := netip.MustParseAddrPort(row.Addr)
	db := tcpTable(1, row).Services[0]
	db.DiscoveryAddr = netip.MustParseAddr(insideNetwork + ".7")
	db.Targets = []Target{{Number: 1, Generation: 1, Node: "n1", IP: container.Addr()}}
	table.Services = append(table.Services, db)
	p := startProxyWith(t, cfg, &turnCounter{}, table)
	listen := func(host string) net.Listener {
		l, err := Listen(t.Context(), host+":0")
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	add := func(l net.Listener) string {
		if err := p.AddListener(t.Context(), l); err != nil {
			t.Fatal(err)
		}
		return l.Addr().String()
	}
	cert, key := writeCertFiles(t, t.TempDir(), 1)
	secure, err := NewTLSListener(listen("127.0.0.1"), cert, key, os.ReadFile)
	if err != nil {
		t.Fatal(err)
	}
	return balancedProxy{
		testProxy: p, http: strings.TrimPrefix(p.url, "http://"), https: add(secure), tcp: addServiceListener(t, p, "db"),
		port:   add(PortListener{listen("127.0.0.1"), "db", int(container.Port())}),
		inside: add(ServiceListener{listen(insideNetwork + ".7"), "db"}),
	}
}

func dialAndSendFrom(t *testing.T, from, addr, data string) *net.TCPConn {
	t.Helper()
	conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(30 * time.Second))
	io.WriteString(conn, data)
	return conn.(*net.TCPConn)
}

// expectForwardedFor compares want with the body of a 200 response, with any other status, or with
// "" if the connection is closed.
func expectForwardedFor(t *testing.T, conn net.Conn, want string) {
	t.Helper()
	got := ""
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err == nil {
		body, _ := io.ReadAll(resp.Body)
		if got = string(body); resp.StatusCode != http.StatusOK {
			got = fmt.Sprint(resp.StatusCode)
		}
	}
	if got != want || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("response = %q, %v, want %q", got, err, want)
	}
}

// expectGreetingAndEcho waits for the TCP service's greeting before it sends data.
func expectGreetingAndEcho(t *testing.T, conn *net.TCPConn, sentEarlier string) {
	t.Helper()
	r := bufio.NewReader(conn)
	greeting, _ := r.ReadString('\n')
	io.WriteString(conn, "ping")
	conn.CloseWrite()
	rest, err := io.ReadAll(r)
	if got, want := greeting+string(rest), "row 1\n"+sentEarlier+"pingbye"; got != want {
		t.Errorf("read %q, %v, want %q", got, err, want)
	}
}

func TestProxyProtocolHeaders(t *testing.T) {
	p := startBalancedProxy(t, Config{HeaderTimeout: time.Hour})
	for name, c := range proxyHeaderCases {
		t.Run(name, func(t *testing.T) {
			data := c.header + forwardedRequest
			expectForwardedFor(t, dialAndSendFrom(t, "127.0.0.1", p.http, data), c.want)
			conn := dialAndSendFrom(t, "127.0.0.1", p.http, "")
			for i := range len(data) {
				io.WriteString(conn, data[i:i+1])
			}
			expectForwardedFor(t, conn, c.want)
		})
	}
}

func TestProxyProtocolIsReadOnceAndOnlyFromListedPeers(t *testing.T) {
	p := startBalancedProxy(t, Config{})
	for _, header := range []string{sampleProxyV1, buildProxyV2(1, 0x11, sampleProxyAddrs)} {
		expectForwardedFor(t, dialAndSendFrom(t, "127.0.0.2", p.http, header+forwardedRequest), "400")
		expectForwardedFor(t, dialAndSendFrom(t, "127.0.0.1", p.http, "PROXY UNKNOWN\r\n"+header+forwardedRequest), "400")
	}
}

func TestProxyProtocolOnTCPPorts(t *testing.T) {
	p := startBalancedProxy(t, Config{})
	for _, addr := range []string{p.tcp, p.port} {
		expectGreetingAndEcho(t, dialAndSendFrom(t, "127.0.0.1", addr, sampleProxyV1), "")
		expectGreetingAndEcho(t, dialAndSendFrom(t, "127.0.0.1", addr, sampleProxyV1+"data"), "data")
		expectGreetingAndEcho(t, dialAndSendFrom(t, "127.0.0.1", addr, "PI"), "PI")
	}
	for _, data := range []string{"", sampleProxyV1} {
		expectGreetingAndEcho(t, dialAndSendFrom(t, "127.0.0.2", p.tcp, data), data)
		expectGreetingAndEcho(t, dialAndSendFrom(t, "127.0.0.1", p.inside, data), data)
	}
}

func TestProxyProtocolTimeoutEndsWithHeader(t *testing.T) {
	p := startBalancedProxy(t, Config{HeaderTimeout: time.Second})
	complete := dialAndSendFrom(t, "127.0.0.1", p.tcp, sampleProxyV1)
	silent, partial := dialAndSendFrom(t, "127.0.0.1", p.tcp, ""), dialAndSendFrom(t, "127.0.0.1", p.https, "PROXY TCP4")
	expectForwardedFor(t, silent, "")
	expectForwardedFor(t, partial, "")
	if n := p.metrics.limitHits[limitHeaderTime].Load(); n != 2 {
		t.Errorf("header timeouts = %d, want 2", n)
	}
	expectGreetingAndEcho(t, complete, "")
}

func TestProxyProtocolWaitEndsOnEOFAndShutdown(t *testing.T) {
	p := startBalancedProxy(t, Config{HeaderTimeout: time.Hour, DrainTimeout: time.Minute,
		DrainIdleTimeout: sweepInterval})
	for _, data := range []string{"", "PROXY TCP4"} {
		conn := dialAndSendFrom(t, "127.0.0.1", p.http, data)
		conn.CloseWrite()
		expectForwardedFor(t, conn, "")
	}
	silent, partial := dialAndSendFrom(t, "127.0.0.1", p.https, ""), dialAndSendFrom(t, "127.0.0.1", p.http, "PROXY TCP4")
	go p.stop()
	expectForwardedFor(t, silent, "")
	expectForwardedFor(t, partial, "")
}

func TestProxyProtocolHeaderArrivesDuringShutdown(t *testing.T) {
	p := startBalancedProxy(t, Config{DrainTimeout: time.Minute, DrainIdleTimeout: time.Minute})
	web, tcp := dialAndSendFrom(t, "127.0.0.1", p.http, sampleProxyV1[:3]), dialAndSendFrom(t, "127.0.0.1", p.tcp, "")
	go p.stop()
	testutil.WaitFor(t, "both connections to notice the shutdown", func() bool {
		n := 0
		p.clients.each(func(c *clientConn) {
			if c.recheckAt.Load() != 0 {
				n++
			}
		})
		return n == 2
	})
	io.WriteString(tcp, sampleProxyV1)
	io.WriteString(web, sampleProxyV1[3:]+forwardedRequest)
	expectForwardedFor(t, web, "192.0.2.7")
	expectGreetingAndEcho(t, tcp, "")
}

// FuzzProxyHeaderSize checks that a header ends where the parser says, however it is segmented.
func FuzzProxyHeaderSize(f *testing.F) {
	for _, c := range proxyHeaderCases {
		f.Add([]byte(c.header + "GET"))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		b = b[:min(len(b), proxyV2MaxSize)]
		size, err := proxyHeaderSize(b)
		if len(b) == proxyV2MaxSize && err == errProxyHeaderIncomplete {
			t.Fatal("a full buffer is reported as incomplete")
		}
		for i := range b {
			if n, e := proxyHeaderSize(b[:i]); e != errProxyHeaderIncomplete && (n != size || e != err) {
				t.Fatalf("size after %d bytes = %d, %v, want %d, %v", i, n, e, size, err)
			}
		}
		r := bufio.NewReaderSize(bytes.NewReader(b), len(b))
		_, want := proxyproto.Read(r)
		if want == nil && size != len(b)-r.Buffered() {
			t.Fatalf("size = %d, %v, want %d", size, err, len(b)-r.Buffered())
		}
		if _, got := parseProxyHeader(b[:size]); (got == nil) != (want == nil) {
			t.Fatalf("parse error = %v, want %v", got, want)
		}
	})
}

// skipUnlessInstalled needs a program that has the name of its Debian package.
func skipUnlessInstalled(t *testing.T, program string) {
	t.Helper()
	testutil.SlowTier(t)
	if _, err := exec.LookPath(program); err != nil {
		testutil.Missing(t, "%s is not installed (apt-get install %[1]s)", program)
	}
}

// expectCurlSeenAs requests both ports from an address, with each HTTP version.
func expectCurlSeenAs(t *testing.T, from, httpAddr, httpsAddr string, flags ...string) {
	t.Helper()
	skipUnlessInstalled(t, "curl")
	for _, c := range []struct{ url, flag, version string }{
		{"http://" + httpAddr, "--http1.1", "1.1"}, {"http://" + httpAddr, "--http2-prior-knowledge", "2"},
		{"https://" + httpsAddr, "--http1.1", "1.1"}, {"https://" + httpsAddr, "--http2", "2"},
	} {
		args := append([]string{"-sSk", "-m", "30", "--noproxy", "*", "--interface", from, "-w", " %{http_version}", c.flag, c.url}, flags...)
		out, err := exec.CommandContext(t.Context(), "curl", args...).CombinedOutput()
		if want := from + " " + c.version; err != nil || string(out) != want {
			t.Errorf("curl %v = %q, %v, want %q", args, out, err, want)
		}
	}
}

func TestProxyProtocolWithCurl(t *testing.T) {
	p := startBalancedProxy(t, Config{})
	expectCurlSeenAs(t, "127.0.0.1", p.http, p.https, "--haproxy-protocol")
	expectCurlSeenAs(t, "127.0.0.1", p.http, p.https)
}

func TestProxyProtocolWithHAProxy(t *testing.T) {
	skipUnlessInstalled(t, "haproxy")
	for _, option := range []string{"send-proxy", "send-proxy-v2", "send-proxy-v2 proxy-v2-options crc32c"} {
		t.Run(option, func(t *testing.T) {
			p := startBalancedProxy(t, Config{})
			front := startHAProxy(t, option, p.http, p.https, p.tcp)
			expectCurlSeenAs(t, "127.0.0.9", front[0], front[1])
			expectGreetingAndEcho(t, dialAndSendFrom(t, "127.0.0.9", front[2], ""), "")
		})
	}
}

// startHAProxy returns an address for each server, from which HAProxy forwards TCP to it.
func startHAProxy(t *testing.T, option string, servers ...string) (addrs []string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	cmd := exec.CommandContext(t.Context(), "haproxy", "-db", "-f", file)
	cmd.Stderr = t.Output()
	config := "global\n maxconn 100\ndefaults\n mode tcp\n timeout connect 30s\n timeout client 30s\n timeout server 30s\n"
	for i, server := range servers {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		socket, err := l.File() // inherited, so that clients can connect at once
		if err != nil {
			t.Fatal(err)
		}
		defer socket.Close()
		cmd.ExtraFiles, addrs = append(cmd.ExtraFiles, socket), append(addrs, l.Addr().String())
		config += fmt.Sprintf("listen port%d\n bind fd@%d\n server orch %s %s\n", i, 3+i, server, option)
	}
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	wait, err := testutil.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { wait() })
	return addrs
}
