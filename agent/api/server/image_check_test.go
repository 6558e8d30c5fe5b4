package server

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// prunedEngine is a node that has lost its images, and has not noticed yet.
type prunedEngine struct {
	ImageChecker
	commit      func(fsm.Command)
	registryHas bool
}

func (e prunedEngine) RefreshImages(_ context.Context, c api.ImageCheck) []string {
	for _, key := range c.Keys {
		e.commit(fsm.HaveImage{Node: "n1", Key: key, Removed: true})
	}
	if c.Registry && e.registryHas {
		return c.Keys
	}
	return nil // a query that hangs reports no failure either
}

func TestRollbackChecksItsImageFirst(t *testing.T) {
	for _, route := range []string{
		"GET /v1/services/web/rollback?to=1", "POST /v1/services/web/rollback", "POST /v1/projects/shop/rollback",
	} {
		for _, registryHas := range []bool{false, true} {
			node := &fakeNode{Store: fsm.NewStore(), isLeader: true}
			commit := func(c fsm.Command) {
				if _, err := node.Propose(t.Context(), c); err != nil {
					t.Fatal(err)
				}
			}
			commit(fsm.InitCluster{ClusterID: "c", Level: fsm.NewestLevel})
			commit(fsm.PutNode{Node: fsm.Node{ID: "n1", APIAddr: "n1", RaftAddr: "n1"}})
			spec := appspec.Spec{Name: "web", Project: "shop", Image: "web", Private: true}.WithDefaults()
			for _, key := range []string{"sha256:a", "sha256:b"} {
				request := &fsm.DeploymentRequest{ID: key, Command: fsm.CommandApply}
				commit(fsm.PutService{Spec: spec, Digest: key, Deployment: request})
				commit(fsm.HaveImage{Node: "n1", Key: key, Has: true})
			}
			checker := prunedEngine{commit: commit, registryHas: registryHas}
			backend := Backend{State: node, Proposer: node, Upgrader: node, Status: node, ImageChecker: checker}
			server := New(backend, slog.New(slog.DiscardHandler), asAdmin)

			method, path, _ := strings.Cut(route, " ")
			w := httptest.NewRecorder()
			r := httptest.NewRequest(method, "http://127.0.0.1"+path, strings.NewReader(`{"to":1}`))
			server.http.Handler.ServeHTTP(w, r)
			refused := strings.Contains(w.Body.String(), "cannot be pulled")
			if refused == registryHas || (w.Code == http.StatusOK) != registryHas {
				t.Errorf("%s, the registry has the image: %t: got %d %s", route, registryHas, w.Code, w.Body)
			}
		}
	}
}
