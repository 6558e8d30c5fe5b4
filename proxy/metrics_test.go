package proxy

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"orch/scripts/testkit/testutil"
)

// scrapeMetrics returns a registry's metrics in Prometheus text format.
func scrapeMetrics(t *testing.T, r *prometheus.Registry) string {
	t.Helper()
	w := httptest.NewRecorder()
	promhttp.HandlerFor(r, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if w.Code != 200 {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	return w.Body.String()
}

// awaitMetrics waits until every line is present. A request is only counted after its response has
// been sent.
func awaitMetrics(t *testing.T, r *prometheus.Registry, want ...string) {
	t.Helper()
	var text string
	for deadline := time.Now().Add(testTimeout); time.Now().Before(deadline); {
		text = scrapeMetrics(t, r)
		if !slices.ContainsFunc(want, func(l string) bool { return !strings.Contains(text, "\n"+l+"\n") }) {
			return
		}
	}
	for _, l := range want {
		if !strings.Contains(text, "\n"+l+"\n") {
			t.Errorf("missing %q in\n%s", l, text)
		}
	}
}

func TestMetricsTrackRequests(t *testing.T) { forEachPlainPair(t, testMetricsTrackRequests) }

func testMetricsTrackRequests(t *testing.T, pp protocolPair) {
	entered, release := make(chan struct{}), make(chan struct{})
	slow := pp.startRow(t, 2, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/held" {
			entered <- struct{}{}
			<-release
		}
	})
	dead := pp.startRow(t, 1, nil)
	dead.Addr = testutil.ReserveAddr()
	registry := prometheus.NewRegistry()
	p := startWithConfig(t, Config{Registry: registry}, actsTable(1, dead, slow))
	for range 4 { // the first turn goes to row 1, which is down and is then ejected
		if resp, body := pp.do(t, "GET", p.url+"/", ""); resp.StatusCode != 200 {
			t.Fatalf("unexpected response %s %s", resp.Status, body)
		}
	}
	if resp, _ := pp.do(t, "GET", p.url+"/api/v1/_health", ""); resp.StatusCode != 403 {
		t.Errorf("unexpected status %s", resp.Status)
	}
	held := make(chan struct{})
	go func() {
		defer close(held)
		if resp, err := pp.client(t).Get(p.url + "/held"); err == nil {
			resp.Body.Close()
		}
	}()
	await(t, entered, "the request")
	awaitMetrics(t, registry,
		`orch_proxy_requests_total{code="200",number="2",service="acts"} 4`,
		`orch_proxy_requests_total{code="403",number="0",service="acts"} 1`,
		`orch_proxy_in_flight{generation="1",number="2",service="acts"} 1`,
		`orch_proxy_retries_total 1`, `orch_proxy_ejections_total 1`,
		`orch_proxy_request_seconds_count{service="acts"} 5`,
		`orch_proxy_turns_total{service="acts",source="exact"} 0`, `orch_proxy_turns_total{service="acts",source="local"} 0`,
	)
	close(release)
	<-held
	awaitMetrics(t, registry, `orch_proxy_request_seconds_count{service="acts"} 6`)
	text := scrapeMetrics(t, registry)
	if strings.Contains(text, "orch_proxy_in_flight{") {
		t.Errorf("a request is still counted as in flight:\n%s", text)
	}
	for _, series := range []string{`orch_proxy_turns_total{service="acts",source="leased"} `, `orch_proxy_lease_size{service="acts"} `} {
		if !regexp.MustCompile(regexp.QuoteMeta(series) + `[1-9]`).MatchString(text) {
			t.Errorf("%s is 0:\n%s", series, text)
		}
	}
	awaitMetrics(t, registry, `orch_proxy_connections_total 1`, `orch_proxy_connections 1`)
}

// TestMetricNamesAreStable matters because dashboards and alerts rely on names, types and labels.
func TestMetricNamesAreStable(t *testing.T) {
	registry := prometheus.NewRegistry()
	p := startWithConfig(t, Config{Registry: registry}, actsTable(1, startBackend(t, 1, nil)))
	doRequest(t, "GET", p.url+"/", "")
	awaitMetrics(t, registry, `orch_proxy_requests_total{code="200",number="1",service="acts"} 1`)
	var got []string
	value := regexp.MustCompile(` [^ ]+$`)
	for line := range strings.Lines(scrapeMetrics(t, registry)) {
		if line = strings.TrimSpace(line); !strings.HasPrefix(line, "# HELP") {
			got = append(got, value.ReplaceAllStringFunc(line, func(v string) string {
				if strings.HasPrefix(line, "# TYPE") || strings.HasPrefix(line, "orch_proxy_limit{") {
					return v // keep the types and default limits
				}
				return ""
			}))
		}
	}
	golden := filepath.Join("testdata", "metrics.golden")
	text := strings.Join(got, "\n") + "\n"
	want, err := os.ReadFile(golden)
	if os.IsNotExist(err) {
		err = os.WriteFile(golden, []byte(text), 0o644)
		t.Errorf("%s was regenerated; review it", golden)
	}
	if err != nil {
		t.Fatal(err)
	}
	if want != nil && text != string(want) {
		t.Errorf("got metrics\n%swant\n%s(remove %s to regenerate it)", text, want, golden)
	}
}
