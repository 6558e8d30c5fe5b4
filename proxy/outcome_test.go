package proxy

import (
	"context"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// outcomeTest is a client of a proxy with one row, whose build is 7.
type outcomeTest struct {
	*optionClient
	recorded chan RecordedRequest
}

// forEachOutcomePath covers the native path, HTTP/2 clients of it, and the net/http path.
func forEachOutcomePath(t *testing.T, f http.HandlerFunc, edit func(*Service), test func(*testing.T, outcomeTest)) {
	for name, pp := range map[string]protocolPair{
		"native": {}, "nethttp": {}, "http2 client": {clientHTTP2: true},
		"http2 container": {clientHTTP2: true, rowHTTP2: true},
	} {
		t.Run(name, func(t *testing.T) {
			row := pp.startRow(t, 1, f)
			row.Build = 7
			table, recorded := untimedTable(row), make(chan RecordedRequest, 10)
			edit(&table.Services[0])
			record := func(r RecordedRequest) {
				r.Method, r.Host, r.Target = strings.Clone(r.Method), strings.Clone(r.Host), strings.Clone(r.Target)
				recorded <- r
			}
			cfg := Config{NetHTTP: name == "nethttp", HalfCloseTimeout: time.Millisecond, RecordRequest: record}
			cfg.abandonAfter = testAbandonAfter
			test(t, outcomeTest{pp.start(t, cfg, table), recorded})
		})
	}
}

// counts waits for the only request to be counted, which may be after the client has its response.
func (o outcomeTest) counts(t *testing.T) RowResponses {
	t.Helper()
	var got []RowResponses
	read := o.proxy.ResponseReader()
	testutil.WaitFor(t, "the request to be counted", func() bool { got = read(); return len(got) > 0 })
	if len(got) != 1 {
		t.Errorf("responses = %+v, want those of one row", got)
	}
	return got[0]
}

func (o outcomeTest) wantCounts(t *testing.T, failed, slow uint32) {
	t.Helper()
	if got := o.counts(t); got.Errors != failed || got.Slow != slow {
		t.Errorf("responses = %+v, want %d failed and %d slow", got, failed, slow)
	}
}

func (o outcomeTest) wantRecord(t *testing.T, method, target string, status int, failed bool) RecordedRequest {
	t.Helper()
	got := await(t, o.recorded, "the record")
	want := RecordedRequest{
		Service: "acts", Number: 1, Build: 7, Method: method, Host: strings.TrimPrefix(o.url, "http://"),
		Target: target, Status: status, Failed: failed, Latency: got.Latency, Slow: got.Slow, Reason: got.Reason,
	}
	if got != want || got.Latency <= 0 {
		t.Errorf("record = %+v, want %+v with a latency", got, want)
	}
	return got
}

func (o outcomeTest) wantNoFailure(t *testing.T) {
	t.Helper()
	o.wantCounts(t, 0, 0)
	o.transport.CloseIdleConnections()
	o.proxy.stop()
	for len(o.recorded) > 0 {
		if r := <-o.recorded; r.Failed { // on a busy machine it may be slow
			t.Errorf("record = %+v, want no failure", r)
		}
	}
}

func TestServerErrorIsAFailure(t *testing.T) {
	fail := func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		w.WriteHeader(http.StatusInternalServerError)
	}
	for _, size := range []int{0, 200 << 10} { // a large body passes through the buffer that had the header
		forEachOutcomePath(t, fail, func(*Service) {}, func(t *testing.T, o outcomeTest) {
			readText(t, o.send(t, "POST", "/pay?id=1", strings.NewReader(strings.Repeat("x", size))).Body)
			o.wantCounts(t, 1, 0)
			o.wantRecord(t, "POST", "/pay?id=1", http.StatusInternalServerError, true)
		})
	}
}

func TestTimeoutIsAFailure(t *testing.T) {
	hang := func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hang" {
			<-r.Context().Done()
		}
	}
	shortTimeout := func(s *Service) { s.Timeout = 50 * time.Millisecond }
	forEachOutcomePath(t, hang, shortTimeout, func(t *testing.T, o outcomeTest) {
		o.get(t, "/hang")
		o.wantCounts(t, 1, 0)
		o.wantRecord(t, "GET", "/hang", http.StatusGatewayTimeout, true)
	})
}

func TestClientAbortIsNoFailure(t *testing.T) {
	aborts := make(chan context.CancelFunc, 1)
	abort := func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hang" {
			(<-aborts)()
			<-r.Context().Done()
		}
	}
	forEachOutcomePath(t, abort, func(*Service) {}, func(t *testing.T, o outcomeTest) {
		ctx, cancel := context.WithCancel(t.Context())
		aborts <- cancel
		req, _ := http.NewRequestWithContext(ctx, "GET", o.url+"/hang", nil)
		if resp, err := o.transport.RoundTrip(req); err == nil {
			resp.Body.Close()
			t.Fatalf("status = %d, want no response", resp.StatusCode)
		}
		o.wantNoFailure(t)
	})
}

func TestRefusalIsNoFailure(t *testing.T) {
	for method, c := range map[string]struct {
		allow  []netip.Prefix
		status int
	}{
		"TRACE": {nil, http.StatusNotImplemented},
		"GET":   {[]netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}, http.StatusForbidden},
	} {
		respond := func(http.ResponseWriter, *http.Request) {}
		forEachOutcomePath(t, respond, func(s *Service) { s.Allow = c.allow }, func(t *testing.T, o outcomeTest) {
			resp := o.send(t, method, "/", nil, "Max-Forwards", "0") // otherwise TRACE is forwarded
			if readText(t, resp.Body); resp.StatusCode != c.status {
				t.Errorf("%s: status = %d, want %d", method, resp.StatusCode, c.status)
			}
			o.wantNoFailure(t)
		})
	}
}

func TestSlowStreamIsTimedToItsHeader(t *testing.T) {
	finish := make(chan struct{}, 1)
	stream := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/events" {
			io.WriteString(w, "first")
			http.NewResponseController(w).Flush()
			select {
			case <-finish:
			case <-r.Context().Done():
			}
		}
	}
	alwaysSlow := func(s *Service) { s.SlowAfter = time.Nanosecond }
	forEachOutcomePath(t, stream, alwaysSlow, func(t *testing.T, o outcomeTest) {
		start := time.Now()
		resp := o.send(t, "GET", "/events", nil)
		untilHeader := time.Since(start)
		awaitSweep(t, o.proxy.Proxy, 20*time.Millisecond)
		finish <- struct{}{}
		readText(t, resp.Body)
		o.wantCounts(t, 0, 1)
		if r := o.wantRecord(t, "GET", "/events", http.StatusOK, false); !r.Slow || r.Latency > untilHeader {
			t.Errorf("record = %+v, want a slow one within the %v that the client waited for the header",
				r, untilHeader)
		}
	})
}

func TestChangeOfSlowAfterTakesEffect(t *testing.T) {
	table := untimedTable(startBackend(t, 1, nil))
	o := outcomeTest{optionClient: protocolPair{}.start(t, Config{}, table)}
	changed := untimedTable(table.Services[0].Rows...)
	changed.Index, changed.Services[0].SlowAfter = table.Index+1, time.Nanosecond
	o.proxy.SetTable(changed)
	o.get(t, "/")
	o.wantCounts(t, 0, 1)
}
