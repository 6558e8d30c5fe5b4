package proxy

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"orch/proxy/turns"
	"orch/scripts/testkit/testutil"
)

// TestOnlyAPIRequestsCountForScaling checks that API paths count regardless of their status, unless
// they are excluded.
func TestOnlyAPIRequestsCountForScaling(t *testing.T) {
	forEachPlainPair(t, testOnlyAPIRequestsCountForScaling)
}

func testOnlyAPIRequestsCountForScaling(t *testing.T, pp protocolPair) {
	source := &turnCounter{}
	p := startProxy(t, "n1", source, actsTable(1, pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/health" {
			w.WriteHeader(http.StatusTeapot)
		}
	})))
	for _, path := range []string{"/", "/page", "/api/v1/acts", "/api/v1/none", "/api/v1/_health", "/api/v1/_count"} {
		pp.do(t, "GET", p.url+path, "")
	}
	p.stop()
	if source.served != 2 {
		t.Errorf("%d requests counted, want 2", source.served)
	}
}

// TestLoadIsReportedOnce checks that load is reported even without requests.
func TestLoadIsReportedOnce(t *testing.T) {
	source := &turnCounter{}
	p := startProxy(t, "n1", source, actsTable(1, startBackends(t, 1)...))
	p.AddLoad("acts", 300, 20)
	p.AddLoad("acts", 100, 0)
	p.AddLoad("nothing", 1, 1)
	testutil.WaitFor(t, "the load is reported", func() bool { busy, _ := source.load(); return busy > 0 })
	p.stop()
	if busy, worked := source.load(); busy != 400 || worked != 20 {
		t.Errorf("%d ms in flight and %d ms of work reported, want 400 and 20", busy, worked)
	}
}

// TestCountAllIncludesPages checks that excluded paths still do not count.
func TestCountAllIncludesPages(t *testing.T) { forEachPlainPair(t, testCountAllIncludesPages) }

func testCountAllIncludesPages(t *testing.T, pp protocolPair) {
	source, table := &turnCounter{}, actsTable(1, pp.startRows(t, 1)...)
	table.Services[0].CountAll, table.Services[0].Uncounted = true, []string{"/ping"}
	p := startProxy(t, "n1", source, table)
	for _, path := range []string{"/", "/page", "/api/v1/acts", "/ping", "/-/alive"} {
		pp.do(t, "GET", p.url+path, "")
	}
	p.stop()
	if source.served != 3 {
		t.Errorf("%d requests counted, want 3", source.served)
	}
}

func TestBatchIsTimedByTheClusterClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		counter := &turnCounter{}
		cfg := Config{ClusterTime: func() time.Time { return time.UnixMilli(7_300) }}
		p := New(cfg, nodeTurns{counter, "n1"}, &suspectRecorder{})
		p.SetTable(Table{BatchTurns: true, Services: []Service{{Name: "web", Mode: string(turns.Leased)}}})
		p.AddServed("web", 1)
		go p.Run(t.Context())

		const due = 550 * time.Millisecond // 150 ms before the cluster's second ends
		time.Sleep(due - time.Nanosecond)
		synctest.Wait()
		if n := counter.servedCount(); n != 0 {
			t.Errorf("%d requests reported before %v, want none", n, due)
		}

		time.Sleep(time.Nanosecond)
		synctest.Wait()
		if n := counter.servedCount(); n != 1 {
			t.Errorf("%d requests reported after %v, want 1", n, due)
		}
	})
}
