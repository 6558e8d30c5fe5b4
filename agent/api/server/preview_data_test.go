package server

import (
	"context"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

type pathsOnly struct{ api.VolumeStore }

func (pathsOnly) Path(key string) string { return filepath.Join("/volumes", key) }

func TestPreviewDataRoutes(t *testing.T) {
	n := startTwoProjects(t)
	commit := func(commands ...fsm.Command) {
		t.Helper()
		for _, c := range commands {
			if _, err := n.ProposeHere(t.Context(), c); err != nil {
				t.Fatalf("%T: %v", c, err)
			}
		}
	}
	staging, _ := n.View().Project("staging")
	settings := fsm.ProjectSettings{Previews: fsm.PreviewSettings{Domain: "p.example", Data: true, Allow: []string{"192.0.2.0/24"}}}
	commit(fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "n1:1", APIAddr: "n1:2"}}, fsm.PutNode{Node: fsm.Node{ID: "n2", RaftAddr: "n2:1", APIAddr: "n2:2"}},
		fsm.PutProject{Name: "staging", Isolated: true, Base: staging.Index, Settings: settings},
		fsm.Grant{User: fsm.User{Name: "pr", Role: fsm.RoleDeploy, Key: "kp", Projects: "previews:staging"}},
		fsm.PutPreview{Parent: "staging", Name: "a", Expires: 1 << 50}, fsm.DefineNames{Project: "staging-a", Volumes: []string{"db"}},
		fsm.Place{Service: "staging-db", Number: 1, Node: "n2", Port: 8000})
	source, _ := n.View().Volume("staging-db")
	commit(fsm.ReportVolumes{Node: "n2", Seen: n.View().Applied, Directories: []fsm.FoundDirectory{{Key: source.Key, Epoch: source.Epoch}}})

	room := map[string]int64{"n1": 2 << 20, "n2": 1 << 20}
	serverOf := func(node string, caller api.Identity) *Server {
		s := newTestServer(n, WithIdentify(func(*http.Request) api.Identity { return caller }))
		s.backend.Volumes = &api.VolumeAccess{Node: node, Store: pathsOnly{}, Room: func() (int64, error) { return room[node], nil },
			Usage: func(_ context.Context, dir string) (int64, int64, error) {
				return map[string]int64{"/volumes/staging-db": 3 << 20}[dir], 1, nil
			}}
		return s
	}
	peer := httptest.NewServer(serverOf("n2", api.Identity{Node: "n1"}).routes())
	defer peer.Close()
	client := api.NewClient(strings.TrimPrefix(peer.URL, "http://"), nil)
	defer client.Close()
	server := serverOf("n1", api.Identity{Name: "pr", Role: fsm.RoleDeploy, Projects: "previews:staging"})
	server.backend.Volumes.Peer = func(string) (*api.Client, error) { return client, nil }
	expect := func(method, path, volume, want string) {
		t.Helper()
		w, body := httptest.NewRecorder(), `{"services": [{"name": "db", "volumes": [{"name": "`+volume+`"}]}]}`
		server.routes().ServeHTTP(w, httptest.NewRequest(method, "/v1/projects/"+path, strings.NewReader(body)))
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s %s for %q = %s, want %s", method, path, volume, w.Body, want)
		}
	}

	expect("POST", "staging/data", "staging-db", "permission denied")
	expect("GET", "prod/data", "", "permission denied")
	expect("POST", "staging-a/data", "prod-db", "no such volume")
	expect("POST", "staging-a/data", "staging-db", "no such volume")
	expect("POST", "staging-a/data", "staging-a-db", "needs 3MiB on node n1, which has 2MiB to spare")
	room["n2"] = 4 << 20
	expect("POST", "staging-a/data", "staging-a-db", `"copying":["staging-a-db"]`)
	expect("POST", "staging-a/data", "staging-a-db", `"copying":["staging-a-db"]`)
	expect("GET", "staging-a/data?after=1000", "", "has not seen the request")
	expect("GET", "staging-a/data", "", `"pending":"volume staging-db: its copy starts`)
	commit(fsm.BeginPreviewCopy{Key: "staging-a-db"})
	commit(fsm.AbortStandby{ID: n.View().Applied, Reason: "disk full"})
	expect("GET", "staging-a/data", "", `{"error":"disk full"}`)
	expect("POST", "staging-a/data", "staging-a-db", `"copying":["staging-a-db"]`)
	commit(fsm.BeginPreviewCopy{Key: "staging-a-db"})
	id := n.View().Applied
	commit(fsm.ReportStandby{ID: id, Node: "n2", Copied: true}, fsm.FreezeStandby{ID: id, Deadline: 1 << 50}, fsm.ConfirmStandby{ID: id, Node: "n2"})
	expect("GET", "staging-a/data", "", `"pending":"volume staging-db: `)
	commit(fsm.FinishStandby{ID: id, Node: "n2", Bytes: []int64{1}})
	expect("GET", "staging-a/data", "", `{"volumes":{"staging-a-db":"n2"}}`)
	expect("POST", "staging-a/data", "staging-a-db", "exists and keeps its data")
	commit(fsm.RemovePreview{Parent: "staging", Name: "a"})
	expect("GET", "staging-a/data", "", "the preview was removed")
}
