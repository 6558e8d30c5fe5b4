package proxy

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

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
