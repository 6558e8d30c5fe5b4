package proxy

import (
	"io"
	"net/http"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"

	"github.com/prometheus/client_golang/prometheus"
)

// TestHTTP2QuietTimeout checks that a row may pause within a response, but not for longer
// than ResponseIdleTimeout.
func TestHTTP2QuietTimeout(t *testing.T) {
	t.Parallel()
	const pause = 200 * time.Millisecond
	registry := prometheus.NewRegistry()
	p, addr := startTLSWithConfig(t, Config{ResponseIdleTimeout: 5 * pause, Registry: registry}, untimedTable(startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		tick := time.NewTicker(pause)
		defer tick.Stop()
		for range 6 { // longer than the timeout in total
			io.WriteString(w, "x")
			w.(http.Flusher).Flush()
			<-tick.C
		}
		if r.URL.Path == "/silent" {
			<-r.Context().Done() // until the proxy cancels the request
		}
	})))
	defer p.stop()
	client := http2Client(t)
	for path, wantComplete := range map[string]bool{"/": true, "/silent": false} {
		resp, err := client.Get("https://" + addr + path)
		if err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(resp.Body); string(b) != "xxxxxx" || (err == nil) != wantComplete {
			t.Errorf("%s: %q, %v", path, b, err)
		}
		resp.Body.Close()
	}
	testutil.WaitFor(t, "the row is released", func() bool { return len(p.InFlight()) == 0 })
	awaitMetrics(t, registry, `orch_proxy_limits_total{limit="quiet_time"} 1`)
}
