package server

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/fsm"
	"orch/fsm/appspec"
)

type statsCluster struct {
	StateReader
	state *fsm.State
	nodes map[string]http.Handler
}

func (c *statsCluster) View() *fsm.State { return c.state }

func (c *statsCluster) client(id string) *api.Client {
	return clientThrough(inProcessTransport{c.nodes[id]})
}

// startStatsCluster records 10 s. Each second, web/1 on n2 gets 9 fast requests through n1, and a
// slow one that fails through n2.
func startStatsCluster(t *testing.T) *statsCluster {
	c := &statsCluster{nodes: map[string]http.Handler{}, state: &fsm.State{
		Nodes:      []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}, {ID: "n2", Status: fsm.NodeAlive}, {ID: "n3", Status: fsm.NodeLeft}},
		Services:   []fsm.Service{{Name: "other"}, {Name: "web"}},
		Containers: []fsm.Container{{Service: "web", Number: 1, Node: "n2", Status: true, Desired: fsm.Running}},
	}}
	c.state.Services[1].Decision.Desired = 2
	web, now := stats.Container{Service: "web", Number: 1}, func() int64 { return time.Now().UnixMilli() }
	for id, in := range map[string]stats.Reading{
		"n1": {Responses: []stats.Responses{{Container: web, Latency: stats.Histogram{3: 9}}}},
		"n2": {
			Responses: []stats.Responses{{Container: web, Errors: 1, Latency: stats.Histogram{10: 1}}},
			Resources: stats.Resources{Containers: map[stats.Container]stats.Usage{web: {CPU: 0.5, Memory: 64}}},
		},
	} {
		in.Services, in.Machine = map[string]stats.Replicas{"web": {Healthy: 1, Desired: 2}}, stats.Usage{CPU: 1, Memory: 100, Disk: 7}
		r := stats.NewRecorder(id, now, func() stats.Reading { return in })
		go r.Run(t.Context())
		peer := func(id string) (*api.Client, error) { return c.client(id), nil }
		source := api.StatsSource{Self: id, Now: now, Local: r.Report, Peer: peer}
		c.nodes[id] = New(Backend{State: c, Stats: &source}, slog.New(slog.DiscardHandler),
			WithIdentify(func(*http.Request) api.Identity {
				return api.Identity{Name: "node n1", Node: "n1"}
			})).routes()
	}
	time.Sleep(10*time.Second + statsClockSkew)
	return c
}

func TestStatsAreMergedAcrossNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startStatsCluster(t).client("n1")
		wantJSON := func(v any, want string) {
			t.Helper()
			if got, _ := json.Marshal(v); string(got) != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
		}
		const usage = `"usage":{"cpu":0.5,"memory_bytes":64}`
		const serviceUsage = `"usage":{"cpu":0.5,"memory_bytes":64,"peak_memory_bytes":64}`
		const rest = `"request_rate":10,"error_rate":1,"p50_ms":0.8156,"p95_ms":100.6633,"p99_ms":127.5068},` +
			serviceUsage + `,"replicas":{"healthy":1,"desired":2},"in_flight":0}]`
		s, err := c.Stats(t.Context(), api.StatsQuery{Service: "web"})
		if err != nil || len(s.Nodes) != 2 {
			t.Fatalf("stats = %+v, %v; want two nodes", s, err)
		}
		wantJSON(s.Services, `[{"name":"web","traffic":{"requests":50,"errors":5,`+rest)
		wantJSON(s.Containers, `[{"service":"web","number":1,"node":"n2","request_rate":10,`+usage+`,"recent_requests":100}]`)
		wantJSON(s.Cluster.Usage, `{"cpu":2,"memory_bytes":200,"disk_bytes":14}`)
		wantJSON(s.Nodes[0].Targets, `{"n2":9}`)
		wantJSON(s.Missing, `[]`)

		h, err := c.StatsHistory(t.Context(), api.StatsHistoryQuery{Service: "web", Range: 11 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		wantJSON(h.Points[:2], `[{"at":"1999-12-31T23:59:59Z"},{"at":"2000-01-01T00:00:00Z","nodes":2,"traffic":{"requests":10,"errors":1,`+rest)
		for node, want := range map[string]string{"": `[100,{"healthy":1,"desired":2}]`, "n2": `[10,null]`} {
			if h, err = c.StatsHistory(t.Context(), api.StatsHistoryQuery{Node: node}); err != nil {
				t.Fatal(err)
			}
			wantJSON([]any{h.Points[59].Traffic.Requests, h.Points[59].Replicas}, want)
		}
	})
}

func TestStatsStateOnlyTheWindowThatWasCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startStatsCluster(t)
		want := func(window time.Duration, missing ...api.MissingNode) {
			t.Helper()
			s, err := c.client("n1").Stats(t.Context(), api.StatsQuery{Window: time.Minute})
			if err != nil || s.WindowMS != window.Milliseconds() || !slices.Equal(s.Missing, missing) {
				t.Errorf("window = %d ms without %v, %v; want %v without %v", s.WindowMS, s.Missing, err, window, missing)
			}
		}
		want(10 * time.Second)

		time.Sleep(time.Minute)
		want(time.Minute)

		c.nodes["n2"] = startStatsCluster(t).nodes["n2"] // a new process, as after a reload
		want(time.Minute, api.MissingNode{Node: "n2", Reason: "it has figures for only 10s of this window"})

		time.Sleep(50*time.Second - maxWindowGap)
		want(time.Minute)
	})
}

func TestTCPServiceHasNoPercentiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := startStatsCluster(t)
		cluster.state.Services[1].Spec.Protocol = appspec.TCP
		c := cluster.client("n1")
		time.Sleep(2 * time.Minute)

		current, currentErr := c.Stats(t.Context(), api.StatsQuery{Service: "web"})
		history, historyErr := c.StatsHistory(t.Context(), api.StatsHistoryQuery{Service: "web", Range: time.Minute})
		period, periodErr := c.StatsPeriod(t.Context(),
			api.StatsPeriodQuery{Service: "web", Since: time.Now().Add(-2 * time.Minute)})
		if err := errors.Join(currentErr, historyErr, periodErr); err != nil {
			t.Fatal(err)
		}

		for name, got := range map[string]*api.Traffic{
			"current": current.Services[0].Traffic, "history": history.Points[0].Traffic,
			"period": period.Services[0].Traffic, "point of the period": period.Points[0].Traffic,
		} {
			if got == nil || got.Requests == 0 || got.P50MS+got.P95MS+got.P99MS != 0 {
				t.Errorf("%s: traffic = %+v, want connections without percentiles", name, got)
			}
		}
	})
}

func TestStatsNameMissingNodesWithoutWaitingForThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startStatsCluster(t)
		want := func(reason string, wait time.Duration) {
			t.Helper()
			start := time.Now()
			s, err := c.client("n1").Stats(t.Context(), api.StatsQuery{})
			if took := time.Since(start); err != nil || took != wait || !slices.Equal(s.Missing, []api.MissingNode{{Node: "n2", Reason: reason}}) {
				t.Fatalf("missing = %v after %v, %v; want %q after %v", s.Missing, took, err, reason, wait)
			}
			if s.Nodes[1].Figures != (api.Figures{}) || s.Services[1].Usage != nil ||
				s.Cluster.Traffic.RequestRate != 9 {
				t.Errorf("stats = %+v, want only the figures of n1", s)
			}
		}
		c.nodes["n2"] = c.nodes["n1"]
		want(`node "n1" responded at its address`, 0)
		c.nodes["n2"] = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		want("it does not respond", statsTimeout)
		want("it does not respond", statsRetryTimeout)
		time.Sleep(statsRetryPeriod - statsRetryTimeout)
		want("it does not respond", statsTimeout)
		c.state.Nodes[1].Status = fsm.NodeDead
		want("it is dead", 0)
	})
}

func TestInvalidStatsQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startStatsCluster(t).client("n1")
		for query, want := range map[string]string{
			"?window=6m": `window="6m"`, "?window=0": "from 1s", "?window=1.5s": "whole seconds", "?service=x": "orchctl ls",
			"/history?range=721h": "from 1s to", "/history?range=day": `range="day"`,
			"/history?service=x": "orchctl ls",
			"/history?node=x":    "orchctl node ls", "/history?node=n1&service=web": "at most one",
			"/history?until=noon": `until="noon"`, "/period?since=noon": `since="noon"`,
			"/period?service=x":                  "orchctl ls",
			"/period?since=2001-01-01T00:00:00Z": "no statistics",
			"/period?until=1999-01-01T00:00:00Z": "no statistics",
		} {
			if _, err := c.Get(t.Context(), "/v1/stats"+query); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: error = %v, want %q", query, err, want)
			}
		}
	})
}

func TestTotalsWeighUsageByTimeAndAddNodes(t *testing.T) {
	report := func(samples ...stats.Sample) stats.Report {
		return stats.Report{Totals: map[string][]stats.Sample{"web": samples}}
	}
	got := totalFigures("web", report(
		stats.Sample{Seconds: 300, Usage: stats.Usage{CPU: 1, Memory: 100}, Latency: &stats.Histogram{3: 400},
			Restarts: 1},
		stats.Sample{},
		stats.Sample{Seconds: 100, Usage: stats.Usage{CPU: 3, Memory: 500}, PeakMemory: 600, MemoryLimit: 1000},
	), report(
		stats.Sample{Seconds: 50, Usage: stats.Usage{CPU: 1, Memory: 50}, Latency: &stats.Histogram{3: 100}, Errors: 5,
			Restarts: 2, PeakMemory: 70, MemoryLimit: 1000},
	), stats.Report{})
	want := api.Usage{CPU: 2.5, MemoryBytes: 250, PeakMemoryBytes: 600, MemoryLimitBytes: 1000}
	if *got.Usage != want {
		t.Errorf("usage = %+v, want %+v", *got.Usage, want)
	}
	if tr := got.Traffic; tr.Requests != 500 || tr.Errors != 5 || tr.RequestRate != 3 || got.Restarts != 3 {
		t.Errorf("traffic = %+v with %d restarts, want 500 requests, 5 errors, 3 a second and 3", tr, got.Restarts)
	}
}

func TestPeriodIsMergedAndNamesMissingShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, c := time.Now(), startStatsCluster(t)
		time.Sleep(5 * time.Minute)
		period := func(since time.Time, requests uint64, missing ...api.MissingNode) api.StatsPeriod {
			t.Helper()
			p, err := c.client("n1").StatsPeriod(t.Context(),
				api.StatsPeriodQuery{Service: "web", Since: since, Until: start.Add(4 * time.Minute)})
			if err != nil || len(p.Services) != 1 {
				t.Fatalf("period = %+v, %v; want one service", p, err)
			}
			if got := p.Services[0].Traffic.Requests; got != requests || !slices.Equal(p.Missing, missing) {
				t.Errorf("%d requests without %v, want %d without %v", got, p.Missing, requests, missing)
			}
			return p
		}
		p := period(start.Add(70*time.Second), 1800)
		if !p.Since.Equal(start.Add(time.Minute)) || p.StepMS != 60000 || len(p.Points) != 3 || len(p.Nodes) != 2 ||
			p.Points[0].Traffic.Errors != 60 || p.Services[0].Usage.MemoryBytes != 64 {
			t.Errorf("period = %+v, want three whole minutes of both nodes", p)
		}
		const gap = "it has no figures for 10m of this period"
		period(start.Add(-10*time.Minute), 2400, api.MissingNode{Node: "n1", Reason: gap},
			api.MissingNode{Node: "n2", Reason: gap})
		c.state.Nodes[1].Joined = start.UnixMilli()
		period(start.Add(-10*time.Minute), 2400, api.MissingNode{Node: "n1", Reason: gap})

		damaged := stats.Report{Node: "n2", Damaged: true, Totals: map[string][]stats.Sample{
			"": {{Seconds: 240}}, "web": {{Seconds: 240, Latency: &stats.Histogram{3: 1}}},
		}}
		c.nodes["n2"] = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { reply(w, damaged, nil) })
		period(start, 2161, api.MissingNode{Node: "n2", Reason: "some of its files are damaged; the rest is included"})
		c.state.Nodes[1].Status, c.state.Nodes[2].Since = fsm.NodeDead, start.Add(time.Minute).UnixMilli()
		period(start, 2160, api.MissingNode{Node: "n2", Reason: "it is dead"},
			api.MissingNode{Node: "n3", Reason: "it has left the cluster"})
		c.state.Nodes[1].Joined = start.Add(4 * time.Minute).UnixMilli()
		period(start, 2160, api.MissingNode{Node: "n3", Reason: "it has left the cluster"})
	})
}

func TestScopedPeriodHasOnlyOwnServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := *startTwoProjects(t).View()
		v.Nodes = []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}}
		start, now := time.Now(), func() int64 { return time.Now().UnixMilli() }
		r := stats.NewRecorder("n1", now, func() stats.Reading {
			return stats.Reading{
				Services: map[string]stats.Replicas{"prod-db": {Desired: 1}, "staging-db": {Desired: 1}},
				Responses: []stats.Responses{
					{Container: stats.Container{Service: "prod-db", Number: 1}, Latency: stats.Histogram{3: 100}},
					{Container: stats.Container{Service: "staging-db", Number: 1}, Latency: stats.Histogram{3: 1}},
				},
			}
		})
		go r.Run(t.Context())
		time.Sleep(90 * time.Second)
		cluster := &statsCluster{state: &v}
		cluster.nodes = map[string]http.Handler{"n1": New(
			Backend{State: cluster, Stats: &api.StatsSource{Self: "n1", Now: now, Local: r.Report}},
			slog.New(slog.DiscardHandler),
			WithIdentify(func(*http.Request) api.Identity { return stagingAdmin })).routes()}
		c := cluster.client("n1")

		p, err := c.StatsPeriod(t.Context(), api.StatsPeriodQuery{Since: start})
		text, _ := json.Marshal(p)
		if err != nil || strings.Contains(string(text), "prod") || len(p.Services) != 1 || len(p.Nodes) != 0 ||
			p.Points[0].Traffic.Requests != 60 {
			t.Errorf("period = %s, %v; want only staging's 60 requests a minute", text, err)
		}
		if p, err = c.StatsPeriod(t.Context(), api.StatsPeriodQuery{Project: "staging"}); len(p.Services) != 1 {
			t.Errorf("its own project: %+v, %v; want one service", p.Services, err)
		}
		for q, want := range map[api.StatsPeriodQuery]error{
			{Project: "prod"}: fsm.ErrNoSuchProject, {Project: "unknown"}: fsm.ErrNoSuchProject,
			{Service: "prod-db"}: fsm.ErrNoSuchService, {Service: "unknown"}: fsm.ErrNoSuchService,
		} {
			if _, err := c.StatsPeriod(t.Context(), q); !errors.Is(err, want) {
				t.Errorf("%+v: error = %v, want %v", q, err, want)
			}
		}
	})
}
