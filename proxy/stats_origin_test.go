package proxy

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestOriginIsThatOfASuccessfulPage(t *testing.T) {
	statusInPath := func(_ int, path string) (time.Duration, int) {
		status, _ := strconv.Atoi(path[1:4])
		return 0, status
	}

	withSite(t, 1, func(t *testing.T, s *virtualSite) {
		s.add(1, asynchronous, statusInPath)
		if origins := s.nodes[0].Origins(); len(origins) > 0 {
			t.Errorf("origins = %v before any request, want none", origins)
		}

		for _, step := range []struct{ host, path, want string }{
			{"stranger.example", "/400", ""},
			{"shop.example:8080", "/200", "http://shop.example:8080"},
			{"stranger.example", "/301", "http://shop.example:8080"},
			{"stranger.example", "/200/style.css", "http://shop.example:8080"},
			{strings.Repeat("a", 300), "/200", "http://shop.example:8080"},
			{"new.example", "/204", "http://new.example"},
		} {
			r := httptest.NewRequest(http.MethodGet, step.path, nil)
			r.Host = step.host
			s.send(0, r)
			s.pass(2 * originSampleInterval)
			s.add(1, asynchronous, statusInPath) // a new table keeps the sample

			if got, ok := s.nodes[0].Origins()["web"]; !ok || got != step.want {
				t.Errorf("after %s: origin = %q, %t, want %q", step.path, got, ok, step.want)
			}
		}

		s.nodes[0].SetTable(Table{})
		s.setTables()
		if origins := s.nodes[0].Origins(); len(origins) > 0 {
			t.Errorf("origins = %v for a service that was added again, want none", origins)
		}
	})
}

func TestOriginHasTheSchemeThatTheContainerSaw(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		table := untimedTable(pp.startRow(t, 1, echoForwarding))
		for name, c := range map[string]*optionClient{
			"a visitor":       pp.start(t, Config{}, table),
			"a trusted proxy": pp.start(t, Config{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}}, table),
			"a call by name":  pp.startCallByName(t, Config{TrustsCall: func(netip.Addr, string) bool { return true }}, table),
		} {
			seen := c.forwardingSeen(t, "shop.example", "X-Forwarded-Proto", "https")
			want := seen["X_FORWARDED_PROTO"] + "://shop.example"
			if got := c.proxy.Origins()["acts"]; got != want {
				t.Errorf("%s: origin = %q, want %q", name, got, want)
			}
		}
	})
}
