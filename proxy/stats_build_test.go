package proxy

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

func TestBuildResponsesCountEveryAttempt(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		var rows []Row
		for i, status := range []int{http.StatusNotFound, http.StatusInternalServerError, 0} {
			row := pp.startRow(t, i+1, func(w http.ResponseWriter, r *http.Request) {
				if status == 0 {
					dropConnection(r)
				} else if r.URL.Path == "/work" {
					w.WriteHeader(status)
				}
			})
			row.Build = uint64(i + 1)
			rows = append(rows, row)
		}
		table := actsTable(1, rows...)
		table.Services[0].CountBuilds = true
		p := startProxy(t, "n1", &turnCounter{}, table)
		seen, builds := map[int]uint64{}, map[uint64]BuildResponses{}
		for len(builds) < 3 && seen[404]+seen[500] < 1000 {
			resp, _ := pp.do(t, "GET", p.url+"/work", "")
			if seen[resp.StatusCode]++; resp.StatusCode != 404 && resp.StatusCode != 500 {
				t.Fatalf("status = %d, want a retry", resp.StatusCode)
			}
			for _, c := range p.BuildResponses() {
				builds[c.Build] = c
			}
		}
		hidden := max(1, builds[3].Requests)
		for build, want := range map[uint64][2]uint64{1: {0, seen[404]}, 2: {seen[500], seen[500]}, 3: {hidden, hidden}} {
			if c := builds[build]; c.Failures != want[0] || c.Requests != want[1] || c.Node != "n1" || c.Latency <= 0 {
				t.Errorf("build %d: %+v, want %d failures of %d on n1, with a latency", build, c, want[0], want[1])
			}
		}
		if failed, broken := builds[2], builds[3]; failed.Unavailable+failed.Hung != 0 || broken.Unavailable != hidden {
			t.Errorf("status 500: %+v; broken connections: %+v; want only the latter unavailable", failed, broken)
		}
		p.SetTable(actsTable(2, rows...))
		pp.do(t, "GET", p.url+"/work", "")
		if left := p.BuildResponses(); len(left) > 0 {
			t.Errorf("without CountBuilds: %+v, want nothing", left)
		}
	})
}

func TestResponseAfterItsClientGaveUpCountsAgainstTheBuild(t *testing.T) {
	const stillWaiting = 0
	for leftAfter, want := range map[time.Duration]uint64{stillWaiting: 0, time.Second: 0, 6 * time.Second: 1} {
		start := time.Now().Add(-8 * time.Second)
		rs := requestState{proxy: &Proxy{cfg: Default()}, client: &clientConn{}, start: start, attemptStart: start}
		rs.proxy.clients.start = start
		rs.client.closedAt.Store(leftAfter.Milliseconds())

		counts := &buildStats{byNode: map[string]BuildResponses{}}
		u := &upstream{stats: &rowStats{}}
		u.build.Store(counts)
		rs.countAttempt(u, http.StatusOK)

		if got := counts.byNode[u.Node]; got.Requests != 1 || got.Failures != want || got.Hung != want {
			t.Errorf("client left after %v: counts = %+v, want %d of 1 failed", leftAfter, got, want)
		}
	}
}

func firstResponseOf(p *Proxy) (waited, responded bool) {
	for _, c := range p.BuildResponses() {
		waited = waited || c.Waited
		responded = responded || c.Responded
	}
	return waited, responded
}

func TestWhatCountsForTheFirstResponse(t *testing.T) {
	const never = time.Hour

	for name, c := range map[string]struct {
		path, accept      string
		takes             time.Duration
		status            int
		unwatched         bool
		waited, responded bool
	}{
		"a quick page":             {path: "/", status: 200, responded: true},
		"a quick error":            {path: "/", status: 500, responded: true},
		"a long poll":              {path: "/", takes: 8 * time.Second, status: 200, waited: true, responded: true},
		"a page that hangs":        {path: "/", takes: never, status: 200, waited: true},
		"nginx times out":          {path: "/", takes: 8 * time.Second, status: 504, waited: true},
		"a static file":            {path: "/app.js", takes: time.Second, status: 200},
		"a stream without events":  {path: "/", accept: "text/event-stream", takes: never, status: 200},
		"a stream with its header": {path: "/", accept: "text/event-stream", status: 200, responded: true},
		"without the setting":      {path: "/", takes: time.Second, status: 200, unwatched: true},
	} {
		withSite(t, 1, func(t *testing.T, s *virtualSite) {
			s.service.CountBuilds = true
			s.service.WatchFirstResponse = !c.unwatched
			s.add(1, asynchronous, func(int, string) (time.Duration, int) { return c.takes, c.status })

			r := httptest.NewRequest(http.MethodGet, c.path, nil)
			r.Header.Set("Accept", c.accept)
			s.send(0, r)

			if waited, responded := firstResponseOf(s.nodes[0]); waited != c.waited || responded != c.responded {
				t.Errorf("%s: waited = %t and responded = %t, want %t and %t", name, waited, responded, c.waited, c.responded)
			}
		})
	}
}

func TestUploadAwaitsItsResponseFromItsLastByte(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		respond := make(chan struct{})
		table := withoutBuffer(untimedTable(pp.startRow(t, 1, func(_ http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			select {
			case <-respond:
			case <-r.Context().Done():
			}
		})))
		table.Services[0].CountBuilds = true
		table.Services[0].WatchFirstResponse = true
		c := pp.start(t, Config{lateAfter: time.Millisecond}, table)
		p := c.proxy.Proxy

		body, rest := io.Pipe()
		c.sendInBackground(t, "/upload", body)
		io.WriteString(rest, "start")
		testutil.WaitFor(t, "the upload is in flight", func() bool { return c.firstRow().inFlight() == 1 })

		awaitSweep(t, p, time.Millisecond)
		if waited, _ := firstResponseOf(p); waited {
			t.Error("the build is blamed for a slow upload")
		}

		rest.Close()
		testutil.WaitFor(t, "the request waits", func() bool {
			waited, responded := firstResponseOf(p)
			return waited && !responded
		})

		close(respond)
		testutil.WaitFor(t, "the build has responded", func() bool {
			_, responded := firstResponseOf(p)
			return responded
		})
	})
}
