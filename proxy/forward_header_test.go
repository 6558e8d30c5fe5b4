package proxy

import (
	"encoding/json"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/net/http/httpguts"

	"orch/proxy/http1"
)

// forwardingRE matches the CGI variables from which applications learn about their clients and proxies.
var forwardingRE = regexp.MustCompile(`^(X_FORWARDED_.+|FORWARDED|X_(REAL|CLIENT|CLUSTER_CLIENT)_IP|` +
	`(TRUE_CLIENT|CF_CONNECTING|FASTLY_CLIENT)_IP|X_(ORIGINAL|REWRITE)_URL|PROXY|VIA)$`)

var punctuationRE = regexp.MustCompile(`[^A-Za-z0-9]`)

// echoForwarding responds with the forwarding headers and trailers of a request, as CGI variables.
func echoForwarding(w http.ResponseWriter, r *http.Request) {
	r.Body.Read(make([]byte, 1)) // trailers follow the body
	r.Body.Read(make([]byte, 1))

	seen := map[string]string{}
	for _, header := range []http.Header{r.Header, r.Trailer} {
		for name, values := range header {
			variable := strings.ToUpper(punctuationRE.ReplaceAllString(name, "_"))
			if forwardingRE.MatchString(variable) {
				seen[variable] += strings.Join(values, " | ")
			}
		}
	}
	json.NewEncoder(w).Encode(seen)
}

// forwardingSeen returns what echoForwarding sees of a request to host.
func (c *optionClient) forwardingSeen(t *testing.T, host string, fields ...string) (seen map[string]string) {
	t.Helper()
	req, _ := http.NewRequestWithContext(t.Context(), "GET", c.url, nil)
	req.Host = host
	for pair := range slices.Chunk(fields, 2) {
		req.Header.Add(pair[0], pair[1])
	}

	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	if err := json.NewDecoder(resp.Body).Decode(&seen); err != nil {
		t.Fatal(err)
	}
	return seen
}

// startCallByName returns a client of the service's own address.
func (pp protocolPair) startCallByName(t *testing.T, cfg Config, table Table) *optionClient {
	table.Services[0].DiscoveryAddr = insideIP
	c := pp.start(t, cfg, table)
	c.url = "http://" + addListener(t, c.proxy, insideIP.String()+":0", func(l net.Listener) net.Listener {
		return ServiceListener{l, "acts"}
	})
	c.transport.DialContext = (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}).DialContext
	return c
}

func ownForwarding() map[string]string {
	return map[string]string{
		"X_FORWARDED_FOR": "127.0.0.1", "X_FORWARDED_PROTO": "http", "X_FORWARDED_HOST": "web", "X_REAL_IP": "127.0.0.1",
		"FORWARDED": `for=127.0.0.1;host="web";proto=http`,
	}
}

func wantForwarding(t *testing.T, what string, got, want map[string]string) {
	t.Helper()
	if !maps.Equal(got, want) {
		t.Errorf("%s: the container saw %v, want %v", what, got, want)
	}
}

func TestCallByNameKeepsItsForwardingHeaders(t *testing.T) {
	fromNginx := []string{
		"X-Forwarded-For", "192.0.2.1", "X-Forwarded-For", "192.0.2.2", "X-Forwarded-Proto", "https",
		"X-Forwarded-User", "ann", "X_Forwarded_Host", "forged", "Proxy", "http://forged/",
	}

	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		table := untimedTable(pp.startRow(t, 1, echoForwarding))
		trustsLoopback := func(peer netip.Addr, service string) bool { return peer.IsLoopback() && service == "acts" }
		c := pp.startCallByName(t, Config{TrustsCall: trustsLoopback}, table)

		wantForwarding(t, "from nginx", c.forwardingSeen(t, "web:8000", fromNginx...), map[string]string{
			"X_FORWARDED_FOR": "192.0.2.1 | 192.0.2.2", "X_FORWARDED_PROTO": "https", "X_FORWARDED_USER": "ann",
		})
		wantForwarding(t, "one header", c.forwardingSeen(t, "web", "X-Real-IP", "192.0.2.1"), map[string]string{
			"X_REAL_IP": "192.0.2.1",
		})
		wantForwarding(t, "no header", c.forwardingSeen(t, "web"), ownForwarding())
		wantForwarding(t, "only an alias", c.forwardingSeen(t, "web", "X_Real_IP", "forged"), ownForwarding())

		c = pp.startCallByName(t, Config{TrustsCall: func(netip.Addr, string) bool { return false }}, table)
		wantForwarding(t, "untrusted caller", c.forwardingSeen(t, "web", fromNginx...), ownForwarding())
	})
}

func TestRealIPAndPort(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		table := untimedTable(pp.startRow(t, 1, echoForwarding))
		direct := pp.start(t, Config{}, table)
		proxied := pp.start(t, Config{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}}, table)

		for _, c := range []struct {
			client       *optionClient
			host         string
			fields       []string
			realIP, port string
		}{
			{direct, "web", nil, "127.0.0.1", ""},
			{direct, "web:8080", []string{"X-Real-IP", "192.0.2.1", "X-Forwarded-Port", "1"}, "127.0.0.1", "8080"},
			{proxied, "web:8080", []string{"X-Forwarded-For", "192.0.2.9, 192.0.2.1, 127.0.0.5"}, "192.0.2.1", "8080"},
			{proxied, "web:8080", []string{"X-Real-IP", "192.0.2.1", "X-Forwarded-Port", "443"}, "192.0.2.1", "443"},
			{proxied, "node:80", []string{"X-Forwarded-Host", "shop.example"}, "127.0.0.1", ""},
			{proxied, "web", []string{"X-Forwarded-For", "unknown"}, "", ""},
		} {
			seen := c.client.forwardingSeen(t, c.host, c.fields...)
			if seen["X_REAL_IP"] != c.realIP || seen["X_FORWARDED_PORT"] != c.port {
				t.Errorf("%s with %q: the container saw %v, want address %q and port %q", c.host, c.fields, seen, c.realIP, c.port)
			}
		}
	})
}

// visitorEntry is a port that visitors can reach, with a client for it.
type visitorEntry struct {
	url       string
	transport *http.Transport
}

// startVisitorEntries returns the public port, HTTPS and a published port, for each pair of protocols. The proxies
// trust every call by name.
func startVisitorEntries(t testing.TB) (entries []visitorEntry) {
	cfg := Config{TrustsCall: func(netip.Addr, string) bool { return true }}
	for _, pp := range protocolPairs {
		table := untimedTable(pp.startRow(t, 1, echoForwarding))
		table.Services[0].DiscoveryAddr = insideIP
		c := pp.start(t, cfg, table)
		entries = append(entries, visitorEntry{c.url, c.transport})

		if !pp.secure {
			published := addListener(t, c.proxy, "127.0.0.1:0", func(l net.Listener) net.Listener {
				return PortListener{Listener: l, Service: "acts"}
			})
			entries = append(entries, visitorEntry{"http://" + published, c.transport})
		}
	}
	return entries
}

// FuzzForgedForwarding checks that no header or trailer of a visitor reaches a container as a forwarding header.
func FuzzForgedForwarding(f *testing.F) {
	for _, name := range []string{
		"X-Forwarded-For", "x-forwarded-proto", "X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-User", "Forwarded",
		"X-Real-IP", "X_Real_IP", "X-Forwarded_For", "CF-Connecting-IP", "X-Original-URL", "Proxy",
		"X_Forwarded_Client_Certificate_Chain", "X.Forwarded.User", "X-Real+IP",
	} {
		f.Add(name, "", "")
		f.Add(name, "X-Forwarded-For", "X-Client-IP")
	}
	entries := startVisitorEntries(f)

	f.Fuzz(func(t *testing.T, name, other, connection string) {
		if !httpguts.ValidHeaderFieldName(name) || http1.EqualFold(name, "via") || http1.EqualFold(other, "via") {
			return // Via passes, as through nginx
		}

		for _, entry := range entries {
			req, _ := http.NewRequestWithContext(t.Context(), "POST", entry.url, io.MultiReader(strings.NewReader("x")))
			req.Header[name] = []string{"forged"}
			req.Trailer = http.Header{name: {"forged"}}
			if httpguts.ValidHeaderFieldName(other) {
				req.Header[other] = []string{"forged"}
			}
			if connection != "" && !entry.transport.Protocols.HTTP2() {
				req.Header.Set("Connection", connection)
			}

			resp, err := entry.transport.RoundTrip(req)
			if err != nil {
				continue // net/http does not send every name
			}

			seen := readText(t, resp.Body)
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK && (strings.Contains(seen, "forged") || !strings.Contains(seen, "127.0.0.1")) {
				t.Fatalf("%q, %q and Connection %q through %s: the container saw %s", name, other, connection, entry.url, seen)
			}
		}
	})
}

func TestKeptConnectionLosesItsTrust(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		var isolated atomic.Bool
		var checks atomic.Int64
		trusts := func(netip.Addr, string) bool {
			checks.Add(1)
			return !isolated.Load()
		}
		table := untimedTable(pp.startRow(t, 1, echoForwarding))
		c := pp.startCallByName(t, Config{TrustsCall: trusts}, table)
		c.transport.MaxConnsPerHost = 1

		asAnn := map[string]string{"X_FORWARDED_USER": "ann"}
		for range 3 {
			wantForwarding(t, "before the isolation", c.forwardingSeen(t, "web", "X-Forwarded-User", "ann"), asAnn)
		}
		if got := checks.Load(); got != 1 {
			t.Errorf("checks = %d, want 1 for a connection in an unchanged cluster", got)
		}

		isolated.Store(true)
		table.Index++
		c.proxy.SetTable(table)
		wantForwarding(t, "after the isolation", c.forwardingSeen(t, "web", "X-Forwarded-User", "ann"), ownForwarding())
	})
}
