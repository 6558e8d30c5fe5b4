package api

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

	"orch/agent/api/stats"
	"orch/fsm"
)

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
	if want := (Usage{CPU: 2.5, MemoryBytes: 250, PeakMemoryBytes: 600, MemoryLimitBytes: 1000}); *got.Usage != want {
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
		period := func(since time.Time, requests uint64, missing ...MissingNode) StatsPeriod {
			t.Helper()
			p, err := c.client("n1").StatsPeriod(t.Context(),
				StatsPeriodQuery{Service: "web", Since: since, Until: start.Add(4 * time.Minute)})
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
		period(start.Add(-10*time.Minute), 2400, MissingNode{"n1", gap}, MissingNode{"n2", gap})
		c.state.Nodes[1].Joined = start.UnixMilli()
		period(start.Add(-10*time.Minute), 2400, MissingNode{"n1", gap})

		damaged := stats.Report{Node: "n2", Damaged: true, Totals: map[string][]stats.Sample{
			"": {{Seconds: 240}}, "web": {{Seconds: 240, Latency: &stats.Histogram{3: 1}}},
		}}
		c.nodes["n2"] = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { reply(w, damaged, nil) })
		period(start, 2161, MissingNode{"n2", "some of its files are damaged; the rest is included"})
		c.state.Nodes[1].Status, c.state.Nodes[2].Since = fsm.NodeDead, start.Add(time.Minute).UnixMilli()
		period(start, 2160, MissingNode{"n2", "it is dead"}, MissingNode{"n3", "it has left the cluster"})
		c.state.Nodes[1].Joined = start.Add(4 * time.Minute).UnixMilli()
		period(start, 2160, MissingNode{"n3", "it has left the cluster"})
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
			Backend{State: cluster, Stats: &StatsSource{Self: "n1", Now: now, Local: r.Report}},
			slog.New(slog.DiscardHandler),
			WithIdentify(func(*http.Request) Identity { return stagingAdmin })).routes()}
		c := cluster.client("n1")

		p, err := c.StatsPeriod(t.Context(), StatsPeriodQuery{Since: start})
		text, _ := json.Marshal(p)
		if err != nil || strings.Contains(string(text), "prod") || len(p.Services) != 1 || len(p.Nodes) != 0 ||
			p.Points[0].Traffic.Requests != 60 {
			t.Errorf("period = %s, %v; want only staging's 60 requests a minute", text, err)
		}
		if p, err = c.StatsPeriod(t.Context(), StatsPeriodQuery{Project: "staging"}); len(p.Services) != 1 {
			t.Errorf("its own project: %+v, %v; want one service", p.Services, err)
		}
		for q, want := range map[StatsPeriodQuery]error{
			{Project: "prod"}: fsm.ErrNoSuchProject, {Project: "unknown"}: fsm.ErrNoSuchProject,
			{Service: "prod-db"}: fsm.ErrNoSuchService, {Service: "unknown"}: fsm.ErrNoSuchService,
		} {
			if _, err := c.StatsPeriod(t.Context(), q); !errors.Is(err, want) {
				t.Errorf("%+v: error = %v, want %v", q, err, want)
			}
		}
	})
}
