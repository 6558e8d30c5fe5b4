package handover

import (
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"orch/proxy"
)

// The next release reads these messages when it takes over.
func TestMessagesKeepTheirReleasedFormat(t *testing.T) {
	table := proxy.Table{Index: 7, Away: true, Names: &proxy.TLSMaterial{}, Services: []proxy.Service{{
		Name: "acts", Routes: []string{"/"}, Mode: "leased", HealthPath: "/h", HealthHost: "x", HealthTimeout: 1, StripPrefix: true, ExposeInternal: true, DebugHeaders: true,
		Uncounted: []string{"/u"}, MaxBody: 2, Timeout: 3,
		Rows: []proxy.Row{{Number: 1, Generation: 2, Node: "n1", Addr: "a", Direct: true, HealthPath: "/i", HealthHost: "y", Draining: true}},
	}}}
	later := proxy.Table{Index: 8, Services: []proxy.Service{{Name: "db", TCP: true, CountAll: true, Page: "<p>", Headers: []proxy.Header{{Name: "a", Value: "b"}}, Redirects: []proxy.Redirect{{From: "/c", To: "/d"}}, Inside: netip.MustParseAddr("169.254.32.2"), Rows: []proxy.Row{{Number: 1, HTTP2: true}}}}}
	restricted := proxy.Table{Index: 9, Services: []proxy.Service{{
		Name: "shop", CountBuilds: true, Rows: []proxy.Row{{Number: 1, Build: 2}}, Compress: true, StickyKeys: [][]byte{{1, 2, 3}},
		Allow: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), {}}, BasicAuth: map[string]string{"bob": "!"}, RateLimit: proxy.RateLimit{Requests: 4, Per: 5},
	}}}
	denying := proxy.Table{Index: 10, Services: []proxy.Service{{
		Name: "shop", DenyAddresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, DenyAgents: []string{"ExampleBot"},
	}}}
	remaining := inFlight{Index: 8, Loads: []proxy.RowLoad{{Service: "acts", Number: 1, Generation: 2, InFlight: 3}}, Served: map[string]uint64{"acts": 4}}
	calls := []Call{{Caller: "web", Project: "shop", Callee: "db", Open: 3}}
	for file, msg := range map[string]message{
		"words.json":        {SocketNames: []string{"a"}, SystemdEnv: []string{"b"}, TakeOverPID: 5, Released: true, Table: &table, Serving: true, InFlight: &remaining},
		"words-names.json":  {Table: &later},
		"words-access.json": {Table: &restricted},
		"words-deny.json":   {Table: &denying},
		"words-calls.json":  {InFlight: &inFlight{Calls: calls}, Handovers: 2, EndCalls: calls, Revoked: []string{"k"}},
	} {
		got, err := json.MarshalIndent(msg, "", "  ")
		if err != nil {
			t.Fatal(err)
		}
		want, err := os.ReadFile(filepath.Join("testdata", file))
		if err != nil || string(got)+"\n" != string(want) {
			t.Errorf("%s: %v; got\n%s", file, err, got)
		}
	}
}
