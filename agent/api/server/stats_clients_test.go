package server

import (
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"

	"orch/agent/api"
	"orch/fsm"
)

// startClientsCluster serves n1 to a user, and n2 to n1. On each, a crawler has sent one request to every service.
func startClientsCluster(v *fsm.State, user api.Identity) *statsCluster {
	counts := func(services []string) api.ClientCounts {
		load := api.ClientLoad{Requests: uint64(len(services))}
		crawler := api.ClientEntry{Name: "ExampleBot", ClientLoad: load, Services: services}
		return api.ClientCounts{ClientLoad: load, Agents: api.ClientRanking{Top: []api.ClientEntry{crawler}}}
	}

	c := &statsCluster{state: v, nodes: map[string]http.Handler{}}
	peer := func(id string) (*api.Client, error) { return c.client(id), nil }
	for id, caller := range map[string]api.Identity{"n1": user, "n2": {Name: "node n1", Node: "n1"}} {
		source := &api.StatsSource{Self: id, Peer: peer, Clients: counts}
		c.nodes[id] = New(Backend{State: c, Stats: source}, slog.New(slog.DiscardHandler),
			WithIdentify(func(*http.Request) api.Identity { return caller })).routes()
	}
	return c
}

func TestClientsAreMergedAndMissingNodesAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &fsm.State{Services: []fsm.Service{{Name: "other"}, {Name: "web"}}, Nodes: []fsm.Node{
			{ID: "n1", Status: fsm.NodeAlive}, {ID: "n2", Status: fsm.NodeAlive}, {ID: "dead", Status: fsm.NodeDead},
			{ID: "left", Status: fsm.NodeLeft}, {ID: "hung", Status: fsm.NodeAlive},
		}}
		c := startClientsCluster(v, api.Identity{Name: "node n1", Node: "n1"})
		c.nodes["hung"] = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })

		r, err := c.client("n1").Clients(t.Context(), api.ClientQuery{Service: "web"})
		if err != nil {
			t.Fatal(err)
		}

		top := r.Agents.Top
		if r.Requests != 2 || len(top) != 1 || top[0].RequestShare != 1 || !slices.Equal(top[0].Services, []string{"web"}) {
			t.Errorf("report = %+v, want the crawler with both requests to web", r)
		}
		missing := []api.MissingNode{{Node: "dead", Reason: "it is dead"},
			{Node: "hung", Reason: "it does not respond"}}
		if !slices.Equal(r.Missing, missing) {
			t.Errorf("missing = %v, want %v", r.Missing, missing)
		}
	})
}

func TestScopedUserSeesOnlyTheClientsOfOwnServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := *startTwoProjects(t).View()
		v.Nodes = []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}, {ID: "n2", Status: fsm.NodeAlive}}
		c := startClientsCluster(&v, stagingAdmin).client("n1")

		for _, q := range []api.ClientQuery{{}, {Project: "staging"}, {Service: "staging-db"}} {
			r, err := c.Clients(t.Context(), q)
			if err != nil || r.Requests != 2 || !slices.Equal(r.Agents.Top[0].Services, []string{"staging-db"}) {
				t.Errorf("%+v: report = %+v, %v; want only staging-db, from both nodes", q, r, err)
			}
		}

		for q, want := range map[api.ClientQuery]error{
			{Project: "prod"}: api.ErrForbidden, {Project: "unknown"}: api.ErrForbidden,
			{Service: "prod-db"}: fsm.ErrNoSuchService, {Service: "unknown"}: fsm.ErrNoSuchService,
		} {
			if _, err := c.Clients(t.Context(), q); !errors.Is(err, want) {
				t.Errorf("%+v: error = %v, want %v", q, err, want)
			}
		}
	})
}
