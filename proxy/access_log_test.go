package proxy

import (
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// logBuffer collects log lines.
type logBuffer struct {
	mu    sync.Mutex
	lines []string
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(b))
	return len(b), nil
}

func (l *logBuffer) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]string(nil), l.lines...)
}

// TestAccessLog checks that the log is off by default, records the request and its row, omits the
// query, and supports sampling.
func TestAccessLog(t *testing.T) { forEachPlainPair(t, testAccessLog) }

func testAccessLog(t *testing.T, pp protocolPair) {
	for _, c := range []struct{ every, requests, want int }{{0, 5, 0}, {1, 5, 5}, {3, 10, 3}} {
		out := &logBuffer{}
		var seen sync.Map // request IDs that the row received
		row := pp.startRow(t, 1, func(_ http.ResponseWriter, r *http.Request) {
			seen.Store(r.Header.Get("X-Request-Id"), true)
		})
		p := startWithLog(t, c.every, out, nil, actsTable(1, row))
		for range c.requests {
			pp.do(t, "POST", p.url+"/api/v1/acts?token=s3cr3t", "x")
		}
		p.stop() // flushes the log
		got := out.all()
		if len(got) != c.want {
			t.Fatalf("sampling 1 in %d: got %d lines for %d requests: %q", c.every, len(got), c.requests, got)
		}
		for _, line := range got {
			var x struct {
				Msg, Service, Method, Host, Path, Peer, Source string
				Number, Status                                 int
				Took                                           int64
				Turn                                           *uint64
				ID                                             string `json:"request_id"`
			}
			if err := json.Unmarshal([]byte(line), &x); err != nil {
				t.Fatal(err)
			}
			if x.Msg != "request" || x.Service != "acts" || x.Number != 1 || x.Method != "POST" || x.Path != "/api/v1/acts" ||
				!strings.HasSuffix(p.url, x.Host) || x.Status != 200 ||
				x.Took <= 0 || x.Turn == nil || x.Source != "leased" || x.Peer != "127.0.0.1" {
				t.Errorf("log line has unexpected fields: %s", line)
			}
			if _, known := seen.Load(x.ID); x.ID == "" || !known {
				t.Errorf("the row did not receive the logged request ID: %s", line)
			}
			if strings.Contains(line, "s3cr3t") {
				t.Errorf("the query is logged: %s", line)
			}
		}
	}
}

// blockedWriter blocks every write until it is released.
type blockedWriter struct {
	entered, release chan struct{}
	once             sync.Once
}

func (w *blockedWriter) Write(b []byte) (int, error) {
	w.once.Do(func() { close(w.entered) })
	<-w.release
	return len(b), nil
}

// TestBlockedAccessLogDoesNotDelayRequests also checks that dropped lines are counted and that
// shutdown does not wait for the writer.
func TestBlockedAccessLogDoesNotDelayRequests(t *testing.T) {
	h := &blockedWriter{entered: make(chan struct{}), release: make(chan struct{})}
	registry := prometheus.NewRegistry()
	p := startWithLog(t, 1, h, registry, actsTable(1, startBackend(t, 1, nil)))
	defer close(h.release)
	const more = 50
	for range 1 + accessLogBuffer + more {
		if resp, _ := doRequest(t, "GET", p.url+"/", ""); resp.StatusCode != 200 {
			t.Fatal(resp.Status)
		}
	}
	await(t, h.entered, "the first log line")
	awaitMetrics(t, registry, "orch_proxy_access_log_dropped_total 50")
	awaitStop(t, p)
}

func startWithLog(t *testing.T, every int, w io.Writer, registry *prometheus.Registry, table Table) *testProxy {
	t.Helper()
	cfg := Config{AccessLog: every}
	if registry != nil {
		cfg.Registry = registry
	}
	cfg.Logger = slog.New(slog.NewJSONHandler(w, nil))
	return startWithConfig(t, cfg, table)
}
