package proxy

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/proxy/http1"
	"orch/scripts/testkit/testutil"
)

// outcomeTest is a client of a proxy with one row, whose build is 7.
type outcomeTest struct {
	*optionClient
	recorded <-chan RecordedRequest
}

// startOutcomeTest starts a proxy whose row is served by f. edit may be nil.
func (pp protocolPair) startOutcomeTest(t *testing.T, f http.HandlerFunc, edit func(*Service)) outcomeTest {
	row := pp.startRow(t, 1, f)
	row.Build = 7
	table := untimedTable(row)
	if edit != nil {
		edit(&table.Services[0])
	}

	cfg := Config{HalfCloseTimeout: time.Millisecond, abandonAfter: testAbandonAfter}
	recorded := recordsOf(&cfg)
	return outcomeTest{pp.start(t, cfg, table), recorded}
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
		ID: got.ID, Client: netip.MustParseAddr("127.0.0.1"),
	}
	if got != want || got.Latency <= 0 || len(got.ID) != requestIDLen {
		t.Errorf("record = %+v, want %+v with a latency and an ID", got, want)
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
		forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
			o := pp.startOutcomeTest(t, fail, nil)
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
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		o := pp.startOutcomeTest(t, hang, shortTimeout)
		o.get(t, "/hang")
		o.wantCounts(t, 1, 0)
		o.wantRecord(t, "GET", "/hang", http.StatusGatewayTimeout, true)
	})
}

func TestClientAbortIsNoFailure(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		aborts := make(chan context.CancelFunc, 1)
		abort := func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/hang" {
				(<-aborts)()
				<-r.Context().Done()
			}
		}
		o := pp.startOutcomeTest(t, abort, nil)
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
		forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
			o := pp.startOutcomeTest(t, respond, func(s *Service) { s.Allow = c.allow })
			resp := o.send(t, method, "/", nil, "Max-Forwards", "0") // otherwise TRACE is forwarded
			if readText(t, resp.Body); resp.StatusCode != c.status {
				t.Errorf("%s: status = %d, want %d", method, resp.StatusCode, c.status)
			}
			o.wantNoFailure(t)
		})
	}
}

func TestSlowStreamIsTimedToItsHeader(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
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
		o := pp.startOutcomeTest(t, stream, alwaysSlow)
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

const testAbandonAfter = 20 * time.Millisecond

func makeAllSlow(s *Service) { s.SlowAfter = time.Nanosecond }

// unfinishedBody sends one byte, and then nothing until ctx is done.
func unfinishedBody(ctx context.Context) io.Reader {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	go io.WriteString(w, "x")
	return r
}

func TestWhichAbortedRequestsAreAbandoned(t *testing.T) {
	const grpc = "application/grpc"
	large := func(context.Context) io.Reader { return strings.NewReader(strings.Repeat("x", 200<<10)) }
	none := func(context.Context) io.Reader { return nil }
	for name, c := range map[string]struct {
		body   func(context.Context) io.Reader
		header http.Header
		want   uint32
	}{
		"no body":           {none, http.Header{}, 1},
		"whole upload":      {large, http.Header{}, 1},
		"unfinished upload": {unfinishedBody, http.Header{}, 0},
		"events":            {none, http.Header{"Accept": {"text/event-stream"}}, 0},
		"gRPC stream":       {none, http.Header{"Content-Type": {grpc}}, 0},
		"gRPC call":         {none, http.Header{"Content-Type": {grpc}, "Grpc-Timeout": {"30S"}}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
				aborts := make(chan context.CancelFunc, 1)
				hang := func(_ http.ResponseWriter, r *http.Request) {
					if r.URL.Path != "/hang" {
						return
					}
					io.CopyN(io.Discard, r.Body, r.ContentLength)
					time.AfterFunc(15*testAbandonAfter, <-aborts)
					io.Copy(io.Discard, r.Body)
					<-r.Context().Done()
				}
				o := pp.startOutcomeTest(t, hang, makeAllSlow)
				ctx, cancel := context.WithCancel(t.Context())
				aborts <- cancel
				req, _ := http.NewRequestWithContext(ctx, "POST", o.url+"/hang", c.body(ctx))
				req.Header = c.header
				if resp, err := o.transport.RoundTrip(req); err == nil {
					resp.Body.Close()
					t.Fatalf("status = %d, want no response", resp.StatusCode)
				}
				got := o.counts(t)
				if got.Abandoned > 0 && got.Number != 1 {
					t.Errorf("responses = %+v, want them counted for the row that hangs", got)
				}
				if got.Abandoned != c.want || got.Slow != c.want || got.Errors != 0 {
					t.Errorf("responses = %+v, want %d abandoned and slow, and no error", got, c.want)
				}
				if got := o.proxy.SinceLastSuccess(); len(got) != 0 {
					t.Errorf("last successes = %v, want none", got)
				}
			})
		})
	}
}

// The proxy keeps such a request for HalfCloseTimeout, which is not time that the client has waited.
func TestClientThatLeavesAtOnceAbandonsNothing(t *testing.T) {
	t.Parallel()
	row := startBackend(t, 1, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	cfg := Config{HalfCloseTimeout: 3 * time.Second, abandonAfter: 2800 * time.Millisecond}
	o := outcomeTest{optionClient: protocolPair{}.start(t, cfg, untimedTable(row))}
	conn, err := net.Dial("tcp", strings.TrimPrefix(o.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	io.WriteString(conn, getRequest)
	conn.Close()
	if got := o.counts(t); got.Abandoned != 0 || got.Number != 0 {
		t.Errorf("responses = %+v, want an unanswered request that is not abandoned", got)
	}
}

func TestWaitOfAnAbandonedRequestBeginsAfterItsBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for wait, want := range map[time.Duration]bool{9 * time.Second: false, 10 * time.Second: true} {
			rs := requestState{proxy: &Proxy{cfg: Default()}, service: newThreeRowService(), start: time.Now()}
			rs.upload = &uploadClock{}
			rs.upload.beginRead()
			time.Sleep(time.Minute)
			rs.upload.endRead(1)
			rs.upload.endBody()
			time.Sleep(wait)
			rs.noteLocalResponse(errClientClosedRequest)
			if got := rs.outcome(false, time.Since(rs.start)); got.abandoned != want || got.latency != wait {
				t.Errorf("outcome after %v = %+v, want that latency, and abandoned = %t", wait, got, want)
			}
		}
	})
}

func TestLateResponseIsALongPollOnlyIfItsClientWaited(t *testing.T) {
	for name, c := range map[string]struct {
		responded, closed   time.Duration
		failed, firstStart  bool
		longPoll, abandoned bool
	}{
		"quick":                {responded: 9 * time.Second},
		"waited":               {responded: 30 * time.Second, longPoll: true},
		"left during the body": {responded: 30 * time.Second, closed: 40 * time.Second, longPoll: true},
		"left before":          {responded: 13 * time.Second, closed: 10 * time.Second, abandoned: true},
		"half-closed at once":  {responded: 13 * time.Second, closed: time.Second},
		"counted as failed":    {responded: 13 * time.Second, closed: 10 * time.Second, failed: true},
		"first start":          {responded: 13 * time.Second, closed: 10 * time.Second, firstStart: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			rs := requestState{
				proxy: &Proxy{cfg: Default()}, service: newThreeRowService(), client: &clientConn{},
				start: time.Now(), servedBy: &upstream{}, headerTime: c.responded,
				firstStart: c.firstStart, holdDeadline: time.Now(),
			}
			rs.proxy.clients.start = rs.start
			rs.client.closedAt.Store(c.closed.Milliseconds())
			time.Sleep(time.Minute)

			if got := rs.outcome(c.failed, time.Minute); got.longPoll != c.longPoll || got.abandoned != c.abandoned {
				t.Errorf("%s: outcome = %+v, want %+v", name, got, c)
			}
		})
	}
}

func TestOpenStreamIsASuccess(t *testing.T) {
	stream := func(w http.ResponseWriter, r *http.Request) {
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		o := pp.startOutcomeTest(t, stream, nil)
		resp := o.send(t, "GET", "/download", nil)
		if _, ok := o.proxy.SinceLastSuccess()["acts"]; !ok {
			t.Error("the service has no success while its stream is open")
		}
		time.Sleep(2 * testAbandonAfter)
		resp.Body.Close()
		if got := o.counts(t); got.Abandoned != 0 || got.Errors != 0 {
			t.Errorf("responses = %+v, want nothing abandoned and no error", got)
		}
	})
}

func TestClosedWebSocketIsASuccess(t *testing.T) {
	upgrade := func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		io.Copy(io.Discard, conn)
	}
	table := untimedTable(protocolPair{}.startRow(t, 1, upgrade))
	o := outcomeTest{optionClient: protocolPair{}.start(t, Config{abandonAfter: time.Nanosecond}, table)}
	o.send(t, "GET", "/", nil, "Connection", "Upgrade", "Upgrade", "websocket").Body.Close()
	if got := o.counts(t); got.Abandoned != 0 || got.Errors != 0 || len(o.proxy.SinceLastSuccess()) != 1 {
		t.Errorf("responses = %+v, want only a success", got)
	}
}

func TestLatencyLeavesOutTheWaitForTheClient(t *testing.T) {
	const pause = 300 * time.Millisecond
	for name, length := range map[string]int64{"chunked": -1, "copied": 2, "spliced": 2 * spliceThreshold} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
				arrived := make(chan struct{}, 1)
				read := func(_ http.ResponseWriter, r *http.Request) {
					if r.URL.Path == "/upload" {
						arrived <- struct{}{}
						io.Copy(io.Discard, r.Body)
					}
				}
				o := pp.startOutcomeTest(t, read, func(s *Service) {
					makeAllSlow(s)
					s.Buffer = false // the pause begins when the row has the request
				})
				body, w := io.Pipe()
				go func() {
					defer w.Close()
					io.WriteString(w, "x")
					<-arrived
					time.Sleep(pause)
					w.Write(make([]byte, max(length-1, 1)))
				}()
				req, _ := http.NewRequestWithContext(t.Context(), "POST", o.url+"/upload", body)
				req.ContentLength = length
				start := time.Now()
				resp, err := o.transport.RoundTrip(req)
				if err != nil {
					t.Fatal(err)
				}
				took := time.Since(start)
				resp.Body.Close()
				if r := o.wantRecord(t, "POST", "/upload", http.StatusOK, false); r.Latency > took-pause/2 {
					t.Errorf("latency = %v of %v, want it without the client's pause of %v", r.Latency, took, pause)
				}
			})
		})
	}
}

func TestRowThatDropsAStalledUploadHasNotFailed(t *testing.T) {
	t.Parallel()
	drop := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/upload" {
			return
		}
		time.Sleep(2 * minUploadStall)
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			conn.Close() // the server would first read the rest of the body
		}
		panic(http.ErrAbortHandler)
	}
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		o := outcomeTest{optionClient: pp.start(t, Config{}, withoutBuffer(untimedTable(pp.startRow(t, 1, drop))))}
		resp := o.send(t, "POST", "/upload", unfinishedBody(t.Context()))
		if resp.StatusCode != http.StatusBadGateway {
			t.Errorf("status = %d, want 502", resp.StatusCode)
		}
		o.wantCounts(t, 0, 0)
	})
}

func TestEvery5xxIsAnErrorButOnlyFourRaiseAlerts(t *testing.T) {
	for status, excused := range map[int]uint32{500: 0, 501: 1, 502: 0, 503: 0, 504: 0, 507: 1} {
		respond := func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/dav" {
				time.Sleep(2 * time.Millisecond)
				w.WriteHeader(status)
			}
		}
		forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
			o := pp.startOutcomeTest(t, respond, nil)
			readText(t, o.send(t, "PROPFIND", "/dav", nil).Body)
			if got := o.counts(t); got.Errors != 1 || got.ExcusedErrors != excused || (got.FailedMillis == 0) != (excused == 1) {
				t.Fatalf("status %d: responses = %+v, want one error, %d excused, and the time of the rest", status, got, excused)
			}
			o.wantRecord(t, "PROPFIND", "/dav", status, true)
		})
	}
}

func TestWaitForTheFirstContainerIsExcused(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		c := pp.start(t, Config{Hold: time.Millisecond}, untimedTable())
		read := c.proxy.ResponseReader()
		for i, excused := range []uint32{1, 0} {
			table := untimedTable()
			table.Index += uint64(i + 1)
			table.Services[0].FirstStart = excused == 1
			makeAllSlow(&table.Services[0])
			c.proxy.SetTable(table)
			c.get(t, "/")
			var got []RowResponses
			testutil.WaitFor(t, "the request to be counted", func() bool { got = read(); return len(got) > 0 })
			if r := got[0]; r.Errors != 1 || r.ExcusedErrors != excused || r.Slow != 1-excused {
				t.Errorf("responses = %+v, want one error, %d of the start and %d slow", r, excused, 1-excused)
			}
		}
	})
}

func TestWhoIsAtFaultDuringAnUpload(t *testing.T) {
	grpc := headerOf(http.Header{"Content-Type": {"application/grpc"}})
	synctest.Test(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			reads, size int64
			silence     time.Duration
			header      *http1.Header
			response    *localResponse
			client      bool
		}{
			"steady":         {50, 4096, 0, nil, errUnreachable, false},
			"stopped":        {50, 4096, time.Second, nil, errUnreachable, true},
			"very slow":      {50, 1, 0, nil, errUnreachable, true},
			"crashed":        {0, 0, time.Second, nil, errCrashed, false},
			"idle stream":    {0, 0, time.Minute, grpc, errUnreachable, false},
			"usual deadline": {0, 0, 5 * time.Second, grpc, errGRPCDeadline, false},
			"short deadline": {0, 0, time.Millisecond, grpc, errGRPCDeadline, true},
		} {
			rs := requestState{start: time.Now(), upload: &uploadClock{}, header: c.header}
			for range c.reads {
				rs.upload.beginRead()
				time.Sleep(100 * time.Millisecond)
				rs.upload.endRead(c.size)
			}
			rs.upload.beginRead()
			time.Sleep(c.silence)
			if rs.noteLocalResponse(c.response); rs.clientAtFault != c.client {
				t.Errorf("%s: client at fault = %t, want %t", name, rs.clientAtFault, c.client)
			}
		}
	})
}
