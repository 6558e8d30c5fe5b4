package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"orch/scripts/testkit/testutil"
)

// tableWithRoutes returns a table with one service per list of routes. Service i has one row with
// number i, starting at 1.
func tableWithRoutes(row func(number int) Row, routes ...[]string) Table {
	t := Table{Index: 1}
	for i, r := range routes {
		s := actsTable(1, row(i+1)).Services[0]
		s.Name, s.Routes = fmt.Sprint("s", i+1), r
		t.Services = append(t.Services, s)
	}
	return t
}

// hostRoutingCases maps hosts and paths to the expected service number or status code.
var hostRoutingCases = []struct{ host, path, want string }{
	{"shop.example.com", "/", "1"},
	{"SHOP.Example.com.", "/x", "1"},
	{"shop.example.com:8080", "/", "1"},
	{"shop.example.com", "/cart/1", "2"},
	{"shop.example.com", "/carts", "1"},
	{"a.shop.example.com", "/", "3"},
	{"a.b.shop.example.com.:80", "/", "3"},
	{"other.example.com", "/", "4"},
	{"other.example.com", "/cart", "4"},
	{"example.com", "/", "404"},
	{"example.com", "/all/1", "5"},
	{"10.0.0.1", "/all", "5"},
	{"[::1]:80", "/all", "5"},
	{"10.0.0.1", "/", "404"},
	{"shop.example.com", "/all", "1"},
	{"only.example.org", "/x/y", "6"},
	{"only.example.org", "/all", "5"},
	{"only.example.org", "/", "404"},
	{"nobody.example.org", alivePath, ""},
	{"shop.example.com", alivePath, ""},
}

// hostRoutingTable returns the table for hostRoutingCases.
func hostRoutingTable(row func(number int) Row) Table {
	return tableWithRoutes(row,
		[]string{"shop.example.com/"}, []string{"shop.example.com/cart"}, []string{"*.shop.example.com/"},
		[]string{"*.example.com/x", "*.example.com/", "*.example.com/cart"}, []string{"/all"}, []string{"only.example.org/x"})
}

// TestHostRouting checks that the host is matched before the path, and that the liveness endpoint
// works for any host.
func TestHostRouting(t *testing.T) { forEachPlainPair(t, testHostRouting) }

func testHostRouting(t *testing.T, pp protocolPair) {
	row := func(n int) Row { return pp.startRow(t, n, nil) }
	p := startProxy(t, "n1", &turnCounter{}, hostRoutingTable(row))
	for _, v := range hostRoutingCases {
		resp, got := pp.do(t, "GET", p.url+v.path, "", "Host", v.host)
		if got != v.want && fmt.Sprint(resp.StatusCode) != v.want {
			t.Errorf("%s at %s: %d %q, want %q", v.path, v.host, resp.StatusCode, got, v.want)
		}
		if pp.clientHTTP2 {
			continue // it has no absolute targets
		}

		target := "http://" + v.host + v.path
		if code, got := getRawTarget(t, p, target, v.host); got != v.want && fmt.Sprint(code) != v.want {
			t.Errorf("%s: %d %q, want %q", target, code, got, v.want)
		}
	}

	p.SetTable(tableWithRoutes(row, []string{"shop.example.com/x"}))
	for host, want := range map[string]string{
		"other.example.com": "no service is configured for this host name",
		"shop.example.com":  "no service has a route for this path",
	} {
		resp, got := pp.do(t, "GET", p.url, "", "Host", host)
		if resp.StatusCode != 404 || !strings.Contains(got, want) {
			t.Errorf("%s: %d %s, want %q", host, resp.StatusCode, got, want)
		}
	}
}

// getRawTarget sends a GET with exactly the given target and Host.
func getRawTarget(t *testing.T, p *testProxy, target, host string) (code int, body string) {
	t.Helper()
	conn := dialWire(t, p)
	defer conn.Close()
	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n", target, host)
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

// TestHostRoutingOverHTTP2 checks routing by :authority.
func TestHostRoutingOverHTTP2(t *testing.T) {
	addr := startTLS(t, t.TempDir(), hostRoutingTable(func(n int) Row { return startBackend(t, n, nil) }))
	client := http2Client(t)
	for _, v := range hostRoutingCases {
		req, err := http.NewRequest("GET", "https://"+addr+v.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = v.host
		resp, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.ProtoMajor != 2 || string(body) != v.want && fmt.Sprint(resp.StatusCode) != v.want {
			t.Errorf("%s at %s: %s %s %q, %v, want %q", v.path, v.host, resp.Proto, resp.Status, body, err, v.want)
		}
	}
}

func TestMatchAgreesWithBruteForce(t *testing.T) {
	hosts := []string{"", "", "a.b", "b", "c.a.b", "*.b", "*.a.b"}
	prefixes := []string{"/", "/x", "/x/", "/x/y"}
	rapid.Check(t, func(t *rapid.T) {
		r, owner := &routingTable{}, map[[2]string]*service{}
		for range rapid.IntRange(0, 12).Draw(t, "routes") {
			key := [2]string{rapid.SampledFrom(hosts).Draw(t, "host"), rapid.SampledFrom(prefixes).Draw(t, "prefix")}
			if owner[key] == nil {
				owner[key] = &service{Service: Service{Name: key[0] + key[1]}}
				r.addRoute(key[0]+key[1], owner[key])
			}
		}
		r.sortRoutes()
		name := rapid.SampledFrom([]string{"a.b", "b", "c.a.b", "d.c.a.b", "e.b", "ab", "", "c"}).Draw(t, "name")
		path := rapid.SampledFrom([]string{"/", "/x", "/x/", "/x/y/z", "/xy", "*"}).Draw(t, "path")
		sent := rapid.SampledFrom([]string{name, strings.ToUpper(name), name + ".", name + ":80", name + ".:"}).Draw(t, "sent")

		var want *service
		best := [3]int{-1}
		for key, s := range owner {
			rank := [3]int{0, 0, len(key[1])} // exact host, then wildcard, then all hosts
			switch suffix, wild := strings.CutPrefix(key[0], "*"); {
			case key[0] == "":
			case wild && strings.HasSuffix(name, suffix):
				rank[0], rank[1] = 1, len(suffix)
			case key[0] == name:
				rank[0] = 2
			default:
				continue
			}
			under := path == key[1] || strings.HasPrefix(path, strings.TrimSuffix(key[1], "/")+"/")
			if under && slices.Compare(rank[:], best[:]) > 0 {
				want, best = s, rank
			}
		}
		if got := r.match(sent, path); got != want {
			t.Fatalf("match(%q, %s) = %+v, want %+v", sent, path, got, want)
		}
	})
}

// FuzzNormalizedHost checks that any Host becomes a normalized name or nothing, and fits the
// buffer.
func FuzzNormalizedHost(f *testing.F) {
	for _, h := range []string{"Shop.example.com.:80", "[::1]:80", ":", ".", "%41", strings.Repeat("a.", 200)} {
		f.Add(h)
	}
	r := &routingTable{}
	r.addRoute("*.b/", &service{})
	f.Fuzz(func(t *testing.T, host string) {
		var buf [maxHostLen]byte
		got := string(appendNormalizedHost(buf[:0], host))
		if len(got) > maxHostLen || strings.ContainsAny(got, ":ABCDEFGHIJKLMNOPQRSTUVWXYZ") {
			t.Errorf("%q normalizes to %q, want a lower-case name without a port", host, got)
		}
		if s := r.match(host, "/"); (s != nil) != strings.HasSuffix(got, ".b") {
			t.Errorf("match(%q) = %v, want a service only for names under b", host, s)
		}
	})
}

// matchBenchCases are the inputs for the benchmark and the allocation test.
var matchBenchCases = map[string]struct {
	table Table
	host  string
}{
	"no hosts":      {tableWithRoutes(func(int) Row { return Row{} }, []string{"/"}, []string{"/api/v1/users"}), "shop.example.com"},
	"exact host":    {hostRoutingTable(func(int) Row { return Row{} }), "Shop.example.com:80"},
	"wildcard host": {hostRoutingTable(func(int) Row { return Row{} }), "a.b.shop.example.com"},
}

func routingOf(t Table) *routingTable {
	r := &routingTable{}
	for _, s := range t.Services {
		for _, x := range s.Routes {
			r.addRoute(x, &service{Service: s})
		}
	}
	r.sortRoutes()
	return r
}

// TestMatchAllocatesNothing covers tables with and without hosts.
func TestMatchAllocatesNothing(t *testing.T) {
	testutil.WithoutRace(t) // the race detector allocates
	for name, a := range matchBenchCases {
		r := routingOf(a.table)
		if n := allocsPerRun(100_000, func() {
			if r.match(a.host, "/api/v1/photos") == nil {
				t.Fatal("no service matched")
			}
		}); n > 0.01 {
			t.Errorf("%s: %v allocations per request, want none", name, n)
		}
	}
}

// BenchmarkMatch measures the service lookup.
func BenchmarkMatch(b *testing.B) {
	for name, a := range matchBenchCases {
		b.Run(name, func(b *testing.B) {
			r := routingOf(a.table)
			b.ReportAllocs()
			for b.Loop() {
				r.match(a.host, "/api/v1/photos")
			}
		})
	}
}
