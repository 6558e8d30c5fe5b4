package network

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"testing"

	"orch/agent/cluster"
	"orch/agent/cluster/datadir"
	"orch/agent/runner/engine/docker"
	"orch/fsm"
	"orch/fsm/appspec"
)

// engineWithDuplicates has the networks extra and wiki under one name, which Docker 25 and later cannot have.
func engineWithDuplicates(t *testing.T, inUse []string, removed chan<- string) *docker.Engine {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		switch id := path.Base(r.URL.Path); {
		case id == "networks":
			io.WriteString(w, `[{"Id": "extra", "Name": "orch-wiki", "Labels": {"orch.project": "wiki"}},
				{"Id": "wiki", "Name": "orch-wiki", "Labels": {"orch.project": "wiki"}}]`)
		case r.Method != http.MethodDelete:
			io.WriteString(w, "{}")
		case slices.Contains(inUse, id):
			http.Error(w, "network has active endpoints", http.StatusForbidden)
		default:
			removed <- id
		}
	}))
	t.Cleanup(server.Close)
	d, err := docker.New("tcp://" + server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

func TestUnusedDuplicateOfANetworkIsRemoved(t *testing.T) {
	for name, c := range map[string]struct {
		inUse         []string
		kept, removed string
	}{
		"neither is in use":          {nil, "wiki", "extra"},
		"the recorded one is in use": {[]string{"wiki"}, "wiki", "extra"},
		"the other is in use":        {[]string{"extra"}, "extra", "wiki"},
	} {
		removed := make(chan string, 2)
		n := restartedNetwork(t, twoProjectState(t))
		n.member = &cluster.Member{Identity: datadir.NewIdentityStore(nil, nil)}
		n.cfg.Engine = engineWithDuplicates(t, c.inUse, removed)
		n.cfg.Logger = slog.New(slog.DiscardHandler)
		got, err := n.projects.ensure(t.Context(), n.planBridge(n.views.View(), "wiki", nil))
		recorded := n.projects.known.Load().byKey["wiki"]
		if err != nil || got.ID != c.kept || recorded.ID != c.kept {
			t.Errorf("%s: ensure = %q, %v, and recorded %q, want %q", name, got.ID, err, recorded.ID, c.kept)
		}
		if len(removed) != 1 || <-removed != c.removed {
			t.Errorf("%s: ensure has not removed exactly the network %s", name, c.removed)
		}
	}
}

func TestSweepRecordsTheDuplicateThatIsInUse(t *testing.T) {
	v := twoProjectState(t, fsm.PutService{Spec: appspec.Spec{Name: "pages", Project: "wiki", Private: true}})
	v.Projects = []fsm.Project{{Name: "wiki", Isolated: true}} // so that it needs a network
	n := restartedNetwork(t, v)
	n.member = &cluster.Member{Identity: datadir.NewIdentityStore(nil, nil)}
	n.cfg.Engine = engineWithDuplicates(t, []string{"extra"}, make(chan string, 2))
	n.cfg.Logger = slog.New(slog.DiscardHandler)
	err := n.projects.sweep(t.Context())
	if recorded := n.projects.known.Load().byKey["wiki"]; err != nil || recorded.ID != "extra" {
		t.Errorf("sweep = %v, and recorded %q, want extra", err, recorded.ID)
	}
}

func TestSweepKeepsItsRecordIfNoDuplicateCanBeRemoved(t *testing.T) {
	n := restartedNetwork(t, twoProjectState(t))
	n.member = &cluster.Member{Identity: datadir.NewIdentityStore(nil, nil)}
	n.cfg.Engine = engineWithDuplicates(t, []string{"extra", "wiki"}, nil)
	err := n.projects.sweep(t.Context())
	if recorded := n.projects.known.Load().byKey["wiki"]; err == nil || recorded.ID != "wiki" {
		t.Errorf("sweep = %v, and recorded %q, want an error and wiki", err, recorded.ID)
	}
}
