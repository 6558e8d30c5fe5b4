package api

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api/stats"
	"orch/fsm"
)

// inProcessTransport calls a handler without a network, so that timeouts take virtual time.
type inProcessTransport struct{ http.Handler }

func (h inProcessTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

type statsCluster struct {
	StateReader
	state *fsm.State
	nodes map[string]http.Handler
}

func (c *statsCluster) View() *fsm.State { return c.state }

func (c *statsCluster) client(id string) *Client {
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
		peer := func(id string) (*Client, error) { return c.client(id), nil }
		source := StatsSource{Self: id, Now: now, Local: r.Report, Peer: peer}
		c.nodes[id] = New(Backend{State: c, Stats: &source}, slog.New(slog.DiscardHandler),
			WithIdentify(func(*http.Request) Identity { return Identity{Name: "node n1", Node: "n1"} })).routes()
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
		s, err := c.Stats(t.Context(), StatsQuery{Service: "web"})
		if err != nil || len(s.Nodes) != 2 {
			t.Fatalf("stats = %+v, %v; want two nodes", s, err)
		}
		wantJSON(s.Services, `[{"name":"web","traffic":{"requests":50,"errors":5,`+rest)
		wantJSON(s.Containers, `[{"service":"web","number":1,"node":"n2","request_rate":10,`+usage+`,"recent_requests":100}]`)
		wantJSON(s.Cluster.Usage, `{"cpu":2,"memory_bytes":200,"disk_bytes":14}`)
		wantJSON(s.Nodes[0].Targets, `{"n2":9}`)
		wantJSON(s.Missing, `[]`)

		h, err := c.StatsHistory(t.Context(), StatsHistoryQuery{Service: "web", Range: 11 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		wantJSON(h.Points[:2], `[{"at":"1999-12-31T23:59:59Z"},{"at":"2000-01-01T00:00:00Z","nodes":2,"traffic":{"requests":10,"errors":1,`+rest)
		for node, want := range map[string]string{"": `[100,{"healthy":1,"desired":2}]`, "n2": `[10,null]`} {
			if h, err = c.StatsHistory(t.Context(), StatsHistoryQuery{Node: node}); err != nil {
				t.Fatal(err)
			}
			wantJSON([]any{h.Points[59].Traffic.Requests, h.Points[59].Replicas}, want)
		}
	})
}

func TestStatsNameMissingNodesWithoutWaitingForThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startStatsCluster(t)
		want := func(reason string, wait time.Duration) {
			t.Helper()
			start := time.Now()
			s, err := c.client("n1").Stats(t.Context(), StatsQuery{})
			if took := time.Since(start); err != nil || took != wait || !slices.Equal(s.Missing, []MissingNode{{"n2", reason}}) {
				t.Fatalf("missing = %v after %v, %v; want %q after %v", s.Missing, took, err, reason, wait)
			}
			if s.Nodes[1].Figures != (Figures{}) || s.Services[1].Usage != nil || s.Cluster.Traffic.RequestRate != 9 {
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
