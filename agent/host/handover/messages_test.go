package handover

import (
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"orch/proxy"
)

// The next release reads these messages when it takes over.
func TestMessagesKeepTheirReleasedFormat(t *testing.T) {
	table := proxy.Table{Index: 7, Unavailable: true, TLS: &proxy.TLSMaterial{}, Services: []proxy.Service{{
		Name: "acts", Routes: []string{"/"}, Mode: "leased", HealthPath: "/h", HealthHost: "x", HealthTimeout: 1, StripPrefix: true, ExposeInternal: true, DebugHeaders: true,
		Uncounted: []string{"/u"}, MaxBody: 2, Timeout: 3,
		Rows: []proxy.Row{{Number: 1, Generation: 2, Node: "n1", Addr: "a", Direct: true, HealthPath: "/i", HealthHost: "y", Draining: true}},
	}}}
	later := proxy.Table{Index: 8, Services: []proxy.Service{{Name: "db", TCP: true, CountAll: true, Page: "<p>", Headers: []proxy.Header{{Name: "a", Value: "b"}}, Redirects: []proxy.Redirect{{From: "/c", To: "/d"}}, DiscoveryAddr: netip.MustParseAddr("169.254.32.2"), Rows: []proxy.Row{{Number: 1, HTTP2: true}}}}}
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

// The fixture has every field of the routing table of 1.0.0.
func TestReleasedTableLosesNoField(t *testing.T) {
	want, err := os.ReadFile("testdata/words-table.json")
	if err != nil {
		t.Fatal(err)
	}
	var msg message
	if err := json.Unmarshal(want, &msg); err != nil {
		t.Fatal(err)
	}
	if got, err := json.MarshalIndent(msg, "", "  "); err != nil || string(got)+"\n" != string(want) {
		t.Errorf("decoded and encoded again: %v; got\n%s\nwant\n%s", err, got, want)
	}
}

// Without a name in its tag, a field changes its key when it is renamed.
func TestEveryFieldOfAMessageHasAJSONName(t *testing.T) {
	var check func(reflect.Type)
	check = func(typ reflect.Type) {
		switch typ.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Map:
			check(typ.Elem())
		case reflect.Struct:
			for f := range typ.Fields() {
				name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
				if !f.IsExported() || name == "-" {
					continue
				}
				if name == "" && !f.Anonymous {
					t.Errorf("%s.%s has no name in its json tag", typ, f.Name)
				}
				check(f.Type)
			}
		}
	}
	check(reflect.TypeFor[message]())
}
