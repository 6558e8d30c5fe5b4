package acts

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// TestPanicIsLoggedAndReturns500 also checks that a response that has already started is aborted.
func TestPanicIsLoggedAndReturns500(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	var log bytes.Buffer
	s.log = slog.New(slog.NewJSONHandler(&log, nil))
	startResponse := false
	s.mux.handle("GET", "/api/v1/panics", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("ETag", `"x"`)
		if startResponse {
			fmt.Fprint(w, strings.Repeat("x", 10_000))
		}
		panic("test panic")
	})
	url := startServer(t, s).URL
	status, response, h := doRequest(t, url, "GET", "/api/v1/panics", "")
	if status != 500 || !strings.Contains(response, `"code":500`) || strings.Contains(response, "test panic") ||
		h.Get("Content-Type") != "application/json" || h.Get("Access-Control-Allow-Origin") != "*" || h.Get("ETag") != "" {
		t.Errorf("%d %s %v", status, response, h)
	}
	var entry struct{ Level, Reason, Path, Stack string }
	if err := json.Unmarshal(log.Bytes(), &entry); err != nil || entry.Level != "ERROR" || entry.Reason != "test panic" ||
		entry.Path != "/api/v1/panics" || !strings.Contains(entry.Stack, "service_test.go") {
		t.Errorf("logged %s, %v", log.Bytes(), err)
	}
	startResponse = true
	resp, err := http.Get(url + "/api/v1/panics")
	if err == nil {
		_, err = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
	}
	if err == nil {
		t.Error("an aborted response looks complete")
	}
	if status, _, _ := doRequest(t, url, "GET", "/api/v1/_health", ""); status != 200 {
		t.Errorf("health after the panics = %d, want 200", status)
	}
}

// TestShutdownAbortsRequestsAfterGracePeriod checks that aborting a request is logged as a warning,
// and is not an error.
func TestShutdownAbortsRequestsAfterGracePeriod(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	var log bytes.Buffer
	s.log, s.shutdownGrace = slog.New(slog.NewJSONHandler(&log, nil)), 50*time.Millisecond
	arrived, left := make(chan struct{}), make(chan struct{})
	s.mux.handle("GET", "/api/v1/waits", func(_ http.ResponseWriter, r *http.Request) {
		close(arrived)
		<-r.Context().Done()
		for deadline := time.Now().Add(abortTimeout / 2); s.inFlight.TryAcquire(1) && time.Now().Before(deadline); { // until shutdown waits for this handler
			s.inFlight.Release(1)
		}
		close(left)
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- s.run(ctx, l, nil) }()
	c := dialServer(t, "http://"+l.Addr().String())
	fmt.Fprint(c, "GET /api/v1/waits HTTP/1.1\r\nHost: a\r\n\r\n")
	<-arrived
	cancel()
	if err := <-done; err != nil {
		t.Errorf("run = %v, want nil", err)
	}
	late := httptest.NewRecorder() // a request whose header was read just as shutdown began
	s.ServeHTTP(late, httptest.NewRequest("GET", "/api/v1/categories", nil))
	if late.Code != 503 || late.Header().Get("Retry-After") == "" || late.Header().Get("Connection") != "close" ||
		!strings.Contains(late.Body.String(), "this container is shutting down") {
		t.Errorf("request after shutdown: %d %s %v; want 503", late.Code, late.Body, late.Header())
	}
	select {
	case <-left:
	default:
		t.Error("run returned before the handler did")
	}
	if !strings.Contains(log.String(), `"WARN"`) || !strings.Contains(log.String(), "aborting in-flight requests") {
		t.Errorf("logged %s", log.String())
	}
}

// TestCacheIsBounded checks that the limit covers keys and overhead, not only bodies.
func TestCacheIsBounded(t *testing.T) {
	c := newLRUCache(1 << 20)
	for i := range 100_000 {
		c.put(fmt.Sprintf("empty photo %d", i), nil, nil)
	}
	if n := c.order.Len(); n > 1<<20/cacheEntryOverhead || n != len(c.items) || c.size > c.limit {
		t.Errorf("%d entries, %d keys, %d bytes of %d", n, len(c.items), c.size, c.limit)
	}
	if _, ok := c.get("empty photo 99999"); !ok {
		t.Error("the newest entry was evicted")
	}
}
