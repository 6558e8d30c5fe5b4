package logs

import (
	"encoding/json"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/ops/logs/archive"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
)

func openRequestLog(dir string) (*RequestLog, *History) {
	v := &fsm.State{Nodes: []fsm.Node{{ID: "n1"}}, Services: []fsm.Service{
		{Name: "shop", Spec: appspec.Spec{Project: "a"},
			Revisions: []fsm.Revision{{Number: 1, Build: 1}, {Number: 2, Build: 1}}},
		{Name: "web", Spec: appspec.Spec{Project: "b"}},
	}}
	view, logger := func() *fsm.State { return v }, slog.New(slog.DiscardHandler)
	l := NewRequestLog(RequestConfig{Self: "n1", Dir: dir, Keep: time.Hour, View: view, Logger: logger})
	return l, &History{cfg: Config{Self: "n1", View: view, Requests: l}}
}

func searchRequests(t *testing.T, h *History, projects ...string) (found []api.RecordedRequest, notices int) {
	t.Helper()
	err := h.SearchLogs(t.Context(), api.LogSearch{Requests: true}, projects, func(e api.LogEntry) error {
		if e.Notice != "" {
			notices++
			return nil
		}
		found = append(found, api.RecordedRequest{Service: e.Service})
		return json.Unmarshal([]byte(e.Line), &found[len(found)-1])
	})
	if err != nil {
		t.Fatal(err)
	}
	return found, notices
}

var failedOrder = proxy.RecordedRequest{
	Service: "shop", Number: 2, Build: 1, Method: "GET", Host: "shop.example", Target: "/orders/17?key=x",
	Status: 500, Latency: 3 * time.Millisecond, Failed: true,
	ID: "4f2a", Client: netip.MustParseAddr("198.51.100.7"),
}

func TestRecordedRequestsSurviveARestartAndATornFile(t *testing.T) {
	dir := t.TempDir()
	first, _ := openRequestLog(dir)
	first.Record(failedOrder)
	first.flush()
	files, _ := filepath.Glob(filepath.Join(dir, "*", "*.gz"))
	if len(files) != 1 {
		t.Fatalf("files = %v, want one", files)
	}
	content, _ := os.ReadFile(files[0])
	if err := os.WriteFile(files[0], append(content, content[:5]...), 0o600); err != nil {
		t.Fatal(err)
	}
	second, history := openRequestLog(dir)
	second.Record(failedOrder)
	want := api.RecordedRequest{
		Service: "shop", Number: 2, Revision: 2, Method: "GET", Host: "shop.example", Path: "/orders/:id",
		Status: 500, DurationMS: 3, Failed: true, Count: 1, ID: "4f2a", Client: "198.51.100.7",
	}
	if found, notices := searchRequests(t, history); len(found) != 2 || found[0] != want || notices != 1 {
		t.Errorf("found %+v and %d notices, want twice %+v and a notice of the damage", found, notices, want)
	}
	if found, _ := searchRequests(t, history, "b"); len(found) != 0 {
		t.Errorf("a user of another project found %+v", found)
	}
}

func TestFloodIsSampledWithTheRightCount(t *testing.T) {
	l, history := openRequestLog(t.TempDir())
	const flood = 20_000
	for i := range flood {
		r := failedOrder
		r.Target = "/" + string(rune('g'+i%20)) + "/" + string(rune('g'+i/20%20))
		r.Latency = time.Duration(i) * time.Millisecond
		r.ID = time.Duration(i).String()
		l.Record(r)
	}
	l.Record(proxy.RecordedRequest{Service: "web", Target: "/report", Status: 200, Slow: true})
	found, _ := searchRequests(t, history)
	counts, worst := map[string]uint64{}, 0.0
	for _, r := range found {
		counts[r.Service], worst = counts[r.Service]+r.Count, max(worst, r.WorstMS)
	}
	if len(found) > maxRequestRecords+2 || counts["shop"] != flood || counts["web"] != 1 || worst != flood-1 {
		t.Errorf("%d records count %v, with the worst at %v ms; want few that count all", len(found), counts, worst)
	}
}

func TestSharedRecordNamesOnlyAClientThatSentAll(t *testing.T) {
	ann, bob := netip.MustParseAddr("198.51.100.7"), netip.MustParseAddr("2001:db8::1")
	for name, c := range map[string]struct {
		clients []netip.Addr
		want    string
	}{
		"one client":  {[]netip.Addr{bob, bob, bob}, "2001:db8::1"},
		"two clients": {[]netip.Addr{ann, bob, ann}, ""},
		"unknown":     {[]netip.Addr{{}, {}, {}}, ""},
	} {
		l, history := openRequestLog(t.TempDir())
		for _, client := range c.clients {
			r := rateLimited(0)
			r.Client = client
			l.Record(r)
		}

		if found, _ := searchRequests(t, history); len(found) != 1 || found[0].Client != c.want {
			t.Errorf("%s: found %+v, want one record with the client %q", name, found, c.want)
		}
	}
}

func TestRequestsThatCannotBeStoredAreReported(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	l, history := openRequestLog(file)
	l.Record(failedOrder)
	if found, notices := searchRequests(t, history); len(found) != 0 || notices == 0 {
		t.Errorf("found %+v and %d notices, want only a notice", found, notices)
	}
}

func rateLimited(i int) proxy.RecordedRequest {
	target := "/" + string(rune('g'+i%20)) + "/" + string(rune('g'+i/20%20))
	return proxy.RecordedRequest{Service: "shop", Method: "GET", Target: target, Status: 429, Reason: "rate_limit"}
}

func TestFloodOfRefusalsDisplacesNothing(t *testing.T) {
	l, history := openRequestLog(t.TempDir())
	const flood = 20_000
	for i := range flood {
		l.Record(rateLimited(i))
	}
	l.Record(failedOrder)
	l.Record(failedOrder)
	l.Record(proxy.RecordedRequest{Service: "shop", Target: "/upload", Status: 413, Reason: "max_body"})

	found, _ := searchRequests(t, history)
	records, counts := map[string]int{}, map[string]uint64{}
	for _, r := range found {
		records[r.Path]++
		counts[r.Reason] += r.Count
	}

	if records["/orders/:id"] != 2 || records["/upload"] != 1 {
		t.Errorf("records by path = %v, want each failure and the other refusal with its path", records)
	}
	if counts["rate_limit"] != flood || len(found) != maxRefusalRecords+4 {
		t.Errorf("%d records count %v, want %d that count all", len(found), counts, maxRefusalRecords+4)
	}
}

func TestRefusalsGiveWayOnTheDisk(t *testing.T) {
	l, _ := openRequestLog(t.TempDir())
	owner := archive.Service{Name: "shop"}
	refusals := l.fileFor(owner, api.RecordedRequest{Reason: "rate_limit"})
	failures := l.fileFor(owner, api.RecordedRequest{Reason: "timeout", Failed: true})

	if expendable := l.files.cfg.Expendable; !expendable(refusals) || expendable(failures) {
		t.Errorf("want only the file %s to be expendable, not %s", refusals.Replica, failures.Replica)
	}
}

func TestRequestsWithoutServiceAreHiddenFromScopedUsers(t *testing.T) {
	l, history := openRequestLog(t.TempDir())
	l.Record(proxy.RecordedRequest{Method: "GET", Host: "typo.example", Target: "/", Status: 404, Reason: "hosts"})

	if found, _ := searchRequests(t, history); len(found) != 1 || found[0].Service != api.NoService {
		t.Errorf("found %+v, want one request of %s", found, api.NoService)
	}
	if found, _ := searchRequests(t, history, "a", "b"); len(found) != 0 {
		t.Errorf("a scoped user found %+v", found)
	}
}

func BenchmarkRecordRefusal(b *testing.B) {
	l, _ := openRequestLog(b.TempDir())
	for i := 0; b.Loop(); i++ {
		l.Record(rateLimited(i))
	}
}
