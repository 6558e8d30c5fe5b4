package proxy

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

func TestAccessRulesApplyToRoutesAndPublishedPorts(t *testing.T) {
	loopback := netip.MustParsePrefix("127.0.0.0/8")
	table := untimedTable(startBackend(t, 1, nil))
	table.TLS = &TLSMaterial{KeyAuthorizations: map[string]string{"token": "answer"}}
	s := &table.Services[0]
	s.Allow, s.RateLimit = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}, RateLimit{Requests: 4, Per: time.Hour}
	s.BasicAuth = adminWithPassword(t, "right")
	for _, name := range []string{"http1 route", "http1 port", "http2 route", "http2 port"} {
		t.Run(name, func(t *testing.T) {
			p := startWithConfig(t, Config{TrustedProxies: []netip.Prefix{loopback}}, table)
			transport := &http.Transport{Protocols: new(http.Protocols)}
			transport.Protocols.SetHTTP1(strings.HasPrefix(name, "http1"))
			transport.Protocols.SetUnencryptedHTTP2(strings.HasPrefix(name, "http2"))
			defer transport.CloseIdleConnections()
			url := p.url
			if strings.HasSuffix(name, "port") {
				url = "http://" + addServiceListener(t, p, s.Name)
			}
			for _, c := range []struct {
				url, forwardedFor, user, password string
				want                              int
			}{
				{url, "", "admin", "right", 403},
				{url, "192.0.2.1, 198.51.100.1", "admin", "right", 403},
				{url, "192.0.2.1", "admin", "right", 200},
				{url, "192.0.2.1", "admin", "wrong", 401},
				{url, "192.0.2.1", "other", "right", 401},
				{url, "192.0.2.1", "admin", "right", 200},
				{url, "192.0.2.1", "admin", "right", 429},
				{url, "192.0.2.2:1234", "admin", "right", 200},
				{p.url + alivePath, "", "", "", 200},
				{p.url + acmeChallengePath + "token", "", "", "", 200},
			} {
				req, err := http.NewRequestWithContext(t.Context(), "GET", c.url, nil)
				if err != nil {
					t.Fatal(err)
				}
				req.Header.Set("X-Forwarded-For", c.forwardedFor)
				req.SetBasicAuth(c.user, c.password)
				resp, err := transport.RoundTrip(req)
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
				if resp.StatusCode != c.want || (resp.Header.Get("Retry-After") != "") != (c.want == 429) {
					t.Errorf("%+v: got %s with %v", c, resp.Status, resp.Header)
				}
			}
		})
	}
}

func TestAllowAppliesToTCPPorts(t *testing.T) {
	table := tcpTable(1, tcpEchoRow(t, 1))
	table.Services[0].Allow = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	expectReset(t, addServiceListener(t, startWithConfig(t, Config{}, table), "db"))
}

func TestRateLimiterKeepsHeavyClientsInBoundedMemory(t *testing.T) {
	l, heavy := newRateLimiter(RateLimit{Requests: 2, Per: time.Minute}), clientKey{15: 1}
	l.take(heavy, 0)
	l.take(heavy, 0)
	for i := range 2 * maxLimitedClients {
		l.take(clientKey{byte(i), byte(i >> 8), byte(i >> 16)}, 0)
	}
	if len(l.fullAt) > maxLimitedClients {
		t.Errorf("%d clients are tracked, want at most %d", len(l.fullAt), maxLimitedClients)
	}
	if before, after := l.take(heavy, 0), l.take(heavy, 30*time.Second); before != 30*time.Second || after != 0 {
		t.Errorf("waits = %v and then %v, want 30s and then none", before, after)
	}
}

func TestTableChangesKeepRatesAndRevokePasswords(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		row := pp.startRow(t, 1, serveText("hello"))
		withPassword := func(password string) Table {
			table := untimedTable(row)
			table.Services[0].BasicAuth = adminWithPassword(t, password)
			table.Services[0].RateLimit = RateLimit{Requests: 3, Per: time.Hour}
			return table
		}
		c := pp.start(t, Config{}, withPassword("old"))
		expect := func(password string, code int, fields ...string) {
			t.Helper()
			resp, _ := c.get(t, "/api/x", "Authorization", basicCredentials("admin:"+password))
			expectResponseFields(t, resp, code, fields...)
		}
		expect("old", 200)
		c.proxy.SetTable(withPassword("new"))
		expect("old", 401, "WWW-Authenticate", `Basic realm="acts", charset="UTF-8"`)
		expect("new", 200)
		expect("new", 429)
	})
}

func TestAccessRulesUseProxyProtocolAddress(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		table := untimedTable(pp.startRow(t, 1, serveText("hello")))
		balancer := netip.PrefixFrom(loopbackIP, 32)
		table.Services[0].Allow = []netip.Prefix{balancer, netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("2001:db8::/32")}
		table.Services[0].RateLimit = RateLimit{Requests: 1, Per: time.Hour}
		c := pp.start(t, Config{ProxyProtocolFrom: []netip.Prefix{balancer}, TrustedProxies: []netip.Prefix{balancer}}, table)
		for _, r := range []struct {
			announced string
			want      int
		}{
			{"TCP4 198.51.100.1 127.0.0.1", 403},
			{"TCP4 192.0.2.1 127.0.0.1", 200},
			{"TCP4 192.0.2.1 127.0.0.1", 429},
			{"TCP4 192.0.2.2 127.0.0.1", 200},
			{"TCP6 2001:db8::1 ::1", 200},
			{"TCP6 2001:db8::2 ::1", 429},
			{"TCP6 2001:db8:0:1::1 ::1", 200},
		} {
			c.transport = c.transport.Clone()
			t.Cleanup(c.transport.CloseIdleConnections)
			c.transport.DialContext = func(_ context.Context, _, addr string) (net.Conn, error) {
				return dialAndSendFrom(t, "127.0.0.1", addr, "PROXY "+r.announced+" 1234 80\r\n"), nil
			}
			if resp, _ := c.get(t, "/", "X-Forwarded-For", "192.0.2.99"); resp.StatusCode != r.want {
				t.Errorf("%s: status = %d, want %d", r.announced, resp.StatusCode, r.want)
			}
		}
	})
}

func TestDiscoveryAddressSkipsAccessRulesAndCompression(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		table := untimedTable(pp.startRow(t, 1, serveText(compressibleText)))
		s := &table.Services[0]
		s.DiscoveryAddr, s.Compress, s.BasicAuth = insideIP, true, adminWithPassword(t, "right")
		s.Allow, s.RateLimit = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}, RateLimit{Requests: 1, Per: time.Hour}
		c := pp.start(t, Config{}, table)
		resp, _ := c.get(t, "/")
		expectResponseFields(t, resp, 403)
		c.url = "http://" + addListener(t, c.proxy, insideIP.String()+":0", func(l net.Listener) net.Listener { return l })
		for range 2 {
			resp, _ := c.get(t, "/", "Accept-Encoding", "gzip")
			expectResponseFields(t, resp, 200, "Content-Encoding", "")
		}
	})
}

func TestOnlyLocalPeersReachDiscoveryAddresses(t *testing.T) {
	table := tcpTable(1, tcpEchoRow(t, 1))
	table.Services[0].DiscoveryAddr = insideIP
	local := netip.MustParseAddr(insideNetwork + ".2")
	p := startWithConfig(t, Config{IsLocalPeer: func(a netip.Addr) bool { return a == local }}, table)
	inside := addListener(t, p, insideIP.String()+":0", func(l net.Listener) net.Listener { return l }) // unfiltered, like port 80
	expectGreetingAndEcho(t, dialAndSendFrom(t, local.String(), inside, ""), "")
	expectGreetingAndEcho(t, dialAndSendFrom(t, "127.0.0.1", addServiceListener(t, p, "db"), ""), "")
	expectReset(t, inside)
}

func TestBrowsersCanCallAProtectedServiceFromAnotherOrigin(t *testing.T) {
	const origin, allowOrigin = "https://app.example", "Access-Control-Allow-Origin"
	preflight := []string{"Origin", origin, "Access-Control-Request-Method", "PUT"}
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		table := untimedTable(pp.startRow(t, 1, func(_ http.ResponseWriter, r *http.Request) {
			t.Errorf("%s %s reached the container without a password", r.Method, r.URL)
		}))
		table.Services[0].BasicAuth = adminWithPassword(t, "right")
		expectResponseFields(t, pp.start(t, Config{}, table).send(t, "OPTIONS", "/without-cors", nil, preflight...), 401)

		s := table.Services[0]
		s.Headers = []Header{{allowOrigin, origin}, {"Cache-Control", "max-age=3600"}, {"Content-Type", "image/png"}}
		s.RateLimit = RateLimit{Requests: 3, Per: time.Hour}
		table.Services = []Service{s}
		c := pp.start(t, Config{}, table)
		expectResponseFields(t, c.send(t, "OPTIONS", "/preflight", nil, preflight...), 200, allowOrigin, origin)
		expectResponseFields(t, c.send(t, "OPTIONS", "/no-preflight", nil), 401)
		for _, code := range []int{401, 429} {
			resp, _ := c.get(t, "/get", preflight...)
			expectResponseFields(t, resp, code, allowOrigin, origin, "Cache-Control", "", "Content-Type", "application/json")
		}
	})
}

const (
	browserAgent = "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0"
	crawlerAgent = "Mozilla/5.0 (compatible; ExampleBot/1.2; +https://bot.example/)"
)

// behindLoopback lets a test choose each request's address with X-Forwarded-For.
var behindLoopback = Config{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}}

func parsePrefixes(entries ...string) (prefixes []netip.Prefix) {
	for _, entry := range entries {
		prefixes = append(prefixes, netip.MustParsePrefix(entry))
	}
	return prefixes
}

func TestDenyRefusesOnlyWhatItLists(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		table := untimedTable(pp.startRow(t, 1, serveText("hello")))
		table.Services[0].DenyAddresses = parsePrefixes("203.0.113.0/24", "2001:db8:bad::/48")
		table.Services[0].DenyAgents = []string{"other", "exampleBOT"}
		c := pp.start(t, behindLoopback, table)

		for _, r := range []struct {
			address, agent string
			want           int
		}{
			{"192.0.2.1", browserAgent, 200},
			{"192.0.2.1", "", 200},
			{"192.0.2.1", "Example Bot", 200},
			{"203.0.114.1", browserAgent, 200},
			{"2001:db8:bae::1", browserAgent, 200},
			{"203.0.113.7, 192.0.2.1", browserAgent, 200},
			{"not an address", browserAgent, 200},

			{"192.0.2.1", crawlerAgent, 403},
			{"192.0.2.1", "EXAMPLEBOT", 403},
			{"192.0.2.1", strings.Repeat("x", 4000) + crawlerAgent, 403},
			{"203.0.113.7", browserAgent, 403},
			{"::ffff:203.0.113.7", browserAgent, 403},
			{"192.0.2.1, 203.0.113.7", browserAgent, 403},
			{"2001:db8:bad:1::1", browserAgent, 403},
		} {
			resp, _ := c.get(t, "/", "X-Forwarded-For", r.address, "User-Agent", r.agent)
			if resp.StatusCode != r.want {
				t.Errorf("%s with %.80q: status = %d, want %d", r.address, r.agent, resp.StatusCode, r.want)
			}
		}
	})
}

func TestDenyComesBeforeTheOtherRules(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		table := untimedTable(pp.startRow(t, 1, serveText("hello")))
		s := &table.Services[0]
		s.DenyAgents = []string{"ExampleBot"}
		s.Allow = parsePrefixes("127.0.0.0/8")
		s.RateLimit = RateLimit{Requests: 1, Per: time.Hour}
		s.BasicAuth = adminWithPassword(t, "right")
		c := pp.start(t, Config{}, table)

		// The crawler is asked for no password, and uses none of the rate of its address.
		for range 3 {
			resp, _ := c.get(t, "/api/x", "User-Agent", crawlerAgent)
			expectResponseFields(t, resp, 403, "WWW-Authenticate", "")
		}
		resp, _ := c.get(t, "/api/x", "User-Agent", browserAgent, "Authorization", basicCredentials("admin:right"))
		expectResponseFields(t, resp, 200)

		if hits := c.proxy.metrics.limitHits[limitDeny].Load(); hits != 3 {
			t.Errorf("%d refusals are counted, want 3", hits)
		}
	})
}

func TestDeniedRequestsDoNotCountForScaling(t *testing.T) {
	table := untimedTable(startBackend(t, 1, nil))
	table.Services[0].DenyAgents = []string{"ExampleBot"}
	counter := &turnCounter{}
	p := startProxyWith(t, Config{Node: "n1"}, counter, table)
	c := &optionClient{proxy: p, url: p.url, transport: &http.Transport{DisableKeepAlives: true}}

	for _, agent := range []string{crawlerAgent, crawlerAgent, browserAgent} {
		c.get(t, "/api/v1/acts", "User-Agent", agent)
	}

	testutil.WaitFor(t, "a request is reported", func() bool { return counter.servedCount() > 0 })
	p.stop()
	if n := counter.servedCount(); n != 1 {
		t.Errorf("%d requests count, want only the browser's", n)
	}
}

func TestDenyTakesEffectOnAnOpenConnection(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		row := pp.startRow(t, 1, serveText("hello"))
		c := pp.start(t, Config{}, untimedTable(row))

		for _, agents := range [][]string{nil, {"ExampleBot"}, {"OtherBot"}} {
			table := untimedTable(row)
			table.Services[0].DenyAgents = agents
			c.proxy.SetTable(table)

			want := http.StatusOK
			if len(agents) > 0 && agents[0] == "ExampleBot" {
				want = http.StatusForbidden
			}
			resp, _ := c.get(t, "/", "User-Agent", crawlerAgent)
			expectResponseFields(t, resp, want)
		}
	})
}

func TestDeniedAddressesApplyToTCPPorts(t *testing.T) {
	table := tcpTable(1, tcpEchoRow(t, 1))
	table.Services[0].DenyAddresses = parsePrefixes("127.0.0.1/32")
	p := startWithConfig(t, Config{}, table)
	port := addServiceListener(t, p, "db")

	expectReset(t, port)
	expectGreetingAndEcho(t, dialAndSendFrom(t, insideNetwork+".2", port, ""), "")

	if total := sumClients(p.Clients("db")).Total; total != (ClientLoad{Requests: 2, Refused: 1}) {
		t.Errorf("total = %+v, want 2 connections of which 1 is refused", total)
	}
}

func TestCallsByNameAreNeitherDeniedNorCounted(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		table := untimedTable(pp.startRow(t, 1, serveText("hello")))
		s := &table.Services[0]
		s.DiscoveryAddr = insideIP
		s.DenyAddresses, s.DenyAgents = parsePrefixes("0.0.0.0/0"), []string{"ExampleBot"}
		c := pp.start(t, Config{}, table)
		c.url = "http://" + addListener(t, c.proxy, insideIP.String()+":0", func(l net.Listener) net.Listener { return l })

		resp, _ := c.get(t, "/", "User-Agent", crawlerAgent)
		expectResponseFields(t, resp, 200)

		c.proxy.stop() // so that the request has been recorded
		if counts := c.proxy.Clients("acts"); len(counts) > 0 {
			t.Errorf("clients = %+v, want none", counts)
		}
	})
}

func TestAccessRulesAndHeadersForIPv6Clients(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		table := untimedTable(pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, r.Header.Get("X-Forwarded-For"), " ", r.Header.Get("Forwarded"))
		}))
		prefix := netip.MustParsePrefix
		table.Services[0].Allow = []netip.Prefix{prefix("2001:db8::/48"), prefix("192.0.2.0/24")}
		table.Services[0].RateLimit = RateLimit{Requests: 1, Per: time.Hour}
		client := pp.start(t, Config{
			ProxyProtocolFrom: []netip.Prefix{prefix("127.0.0.0/8")}, TrustedProxies: []netip.Prefix{prefix("fd00::/64")},
		}, table)
		for _, c := range []struct {
			from, forwardedFor string
			status             int
			headers            string
		}{
			{"2001:db8::1", "192.0.2.9", 200, `2001:db8::1 for="[2001:db8::1]"`},
			{"2001:db8::2", "", 429, ""}, // the same /64
			{"2001:db8:0:1::1", "", 200, `2001:db8:0:1::1 for="[2001:db8:0:1::1]"`},
			{"2001:db8:1::1", "2001:db8:0:9::1", 403, ""},
			{"::ffff:192.0.2.1", "", 200, "192.0.2.1 for=192.0.2.1"},
			{"::ffff:192.0.2.2", "", 200, "192.0.2.2 for=192.0.2.2"},
			{"fd00::1", "::ffff:192.0.2.2", 429, ""},
			{"fd00::1", "2001:db8:0:2::1", 200, `2001:db8:0:2::1, fd00::1 for="[fd00::1]"`},
			{"fd00::1", "[2001:db8:0:2::2]:1234", 429, ""},
			{"fd00::1", "[2001:db8:0:2::3]", 429, ""},
			{"fd00::1", "2001:db8:1::1, fd00::2", 403, ""},
		} {
			client.transport = client.transport.Clone() // for a new connection
			t.Cleanup(client.transport.CloseIdleConnections)
			client.transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, network, addr)
				if err == nil {
					_, err = fmt.Fprintf(conn, "PROXY TCP6 %s fd00::80 1234 80\r\n", c.from)
				}
				return conn, err
			}
			resp, body := client.get(t, "/", "X-Forwarded-For", c.forwardedFor)
			want := fmt.Sprintf("%s;host=%q;proto=%s", c.headers, resp.Request.URL.Host, resp.Request.URL.Scheme)
			if resp.StatusCode != c.status || c.status == 200 && body != want {
				t.Errorf("%+v: got %s, %s", c, resp.Status, body)
			}
		}
	})
}

func TestClosedPeerReachesOnlyDiscoveryAddresses(t *testing.T) {
	table := tcpTable(1, tcpEchoRow(t, 1))
	table.Services[0].DiscoveryAddr = insideIP
	open := netip.MustParseAddr(insideNetwork + ".2")
	p := startWithConfig(t, Config{IsClosedPeer: func(a netip.Addr) bool { return a != open }}, table)
	unchanged := func(l net.Listener) net.Listener { return l }
	inside, published := addListener(t, p, insideIP.String()+":0", unchanged), addServiceListener(t, p, "db")

	expectGreetingAndEcho(t, dialAndSendFrom(t, "127.0.0.1", inside, ""), "")
	expectGreetingAndEcho(t, dialAndSendFrom(t, open.String(), published, ""), "")
	expectReset(t, published)
	expectReset(t, addListener(t, p, "127.0.0.1:0", unchanged)) // the routes of all services
}
