package proxy

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestBuildResponsesCountEveryAttempt(t *testing.T) {
	onBothPaths(t, func(t *testing.T, via requestPath) {
		var rows []Row
		for i, status := range []int{http.StatusNotFound, http.StatusInternalServerError, 0} {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if status == 0 {
					panic(http.ErrAbortHandler)
				}
				if r.URL.Path == "/work" {
					w.WriteHeader(status)
				}
			}))
			t.Cleanup(server.Close)
			rows = append(rows, Row{Number: i + 1, Generation: 1, Build: uint64(i + 1), Node: "n1", Addr: server.Listener.Addr().String(), Direct: true})
		}
		table := actsTable(1, rows...)
		table.Services[0].CountBuilds = true
		p := via.startProxy(t, "n1", &turnCounter{}, table)
		seen, builds := map[int]uint64{}, map[uint64]BuildResponses{}
		for len(builds) < 3 && seen[404]+seen[500] < 1000 {
			resp, _ := doRequest(t, "GET", p.url+"/work", "")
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
		p.SetTable(actsTable(2, rows...))
		doRequest(t, "GET", p.url+"/work", "")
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

		if got := counts.byNode[u.Node]; got.Requests != 1 || got.Failures != want {
			t.Errorf("client left after %v: counts = %+v, want %d of 1 failed", leftAfter, got, want)
		}
	}
}
