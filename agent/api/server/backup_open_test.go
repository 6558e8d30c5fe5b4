package server

import (
	"context"
	"errors"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"orch/agent/api"
	"orch/fsm"
)

const postOpening = "POST /v1/projects/staging/opened-backups/b"

// withBackups gives the server a node with 1000 bytes of room, and a backup of 600 bytes of each project.
func withBackups(t *testing.T, n *fakeNode, s *Server) *Server {
	for _, c := range []fsm.Command{
		fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r1", APIAddr: "a1"}},
		fsm.SetBackupRepository{Repository: fsm.BackupRepository{ID: "r", Location: "/backups", Password: "p"}},
	} {
		if _, err := n.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	s.backend.Keys, s.backend.Unsealer = sealOnceKeys{}, sealOnceKeys{}
	s.backend.Volumes = &api.VolumeAccess{Node: "n1", Room: func() (int64, error) { return 1000, nil }}
	s.backend.Backups = &api.BackupAccess{Snapshots: func(context.Context) ([]api.StoredSnapshot, string, error) {
		return []api.StoredSnapshot{
			{ID: "aa", Key: "staging-db", At: time.Unix(1e9, 0), Bytes: 600, Current: true},
			{ID: "bb", Key: "prod-db", At: time.Unix(1e9, 0), Bytes: 600, Current: true},
		}, "", nil
	}}
	return s
}

func TestRefusedOpeningCreatesNothing(t *testing.T) {
	n := startTwoProjects(t)
	s := rehearsalServer(n, stagingAdmin)
	wantResponse(t, s, postOpening, `{}`, "no backup repository")
	wantResponse(t, withBackups(t, n, s), postOpening, `{}`, `"project":"staging-b"`)
	user := fsm.User{Name: "pr", Role: fsm.RoleAdmin, Key: "kp", Projects: "previews:staging"}
	if _, err := n.ProposeHere(t.Context(), fsm.Grant{User: user}); err != nil {
		t.Fatal(err)
	}
	before := n.View()
	const another = postOpening + "2"
	previews := rehearsalServer(n, api.Identity{Name: user.Name, Role: user.Role, Projects: user.Projects})
	wantResponse(t, previews, another, `{}`, "permission denied")
	wantResponse(t, previews, "GET /v1/services/staging-b-db/forward", "", "no such service")
	wantResponse(t, s, "POST /v1/projects/prod/opened-backups/b", `{}`, "permission denied")
	wantResponse(t, s, another, `{"from":"bb"}`, "no such backup")
	wantResponse(t, s, another, `{"services":["prod-db"]}`, "no such service")
	wantResponse(t, s, another, `{}`, "needs 600B on node n1, which has 1000B to spare")
	wantResponse(t, s, another+"/keep", `{"ttl":"1h"}`, "not an opened backup")
	wantResponse(t, s, postOpening+"/keep", `{"ttl":"25h"}`, "expected 1s to 24h")
	s.backend.Closer = closerFunc(func() error { return errors.New("the firewall is off") })
	wantResponse(t, s, another, `{}`, "orchctl volume restore staging-db --from aa --as NEW")
	if n.View() != before {
		t.Error("a refused request has proposed a command")
	}
}

func TestOnlyAdminsUseAnOpenedBackup(t *testing.T) {
	n := startTwoProjects(t)
	owner := withBackups(t, n, rehearsalServer(n, stagingAdmin))
	wantResponse(t, owner, postOpening, `{}`, `"project":"staging-b"`)
	wantResponse(t, owner, "GET /v1/logs?service=staging-b-db", "", "hello")
	wantResponse(t, owner, "POST /v1/services/staging-b-db/start", `{}`, "{}")
	const denied = "this requires admin"
	for _, scope := range []fsm.UserScope{"", "staging"} {
		s := rehearsalServer(n, api.Identity{Name: "ci", Role: fsm.RoleDeploy, Projects: scope})
		for _, route := range []string{
			postOpening + "2", postOpening + "/keep", "GET /v1/services/staging-b-db/forward",
			"GET /v1/volumes/staging-b-staging-db/export", "POST /v1/services/staging-b-db/restart",
			"GET /v1/logs?service=staging-b-db", "GET /v1/last-words?service=staging-b-db",
			"GET /v1/logs/search?project=staging-b", "GET /v1/logs/search?source=staging-b-db/1",
			"POST /v1/projects/staging-b/rehearsed-services", "POST /v1/projects/staging-b/env",
		} {
			wantResponse(t, s, route, `{}`, denied)
		}
		wantResponse(t, s, "POST /v1/services", `{"name":"reader","project":"staging-b","image":"app"}`, denied)
		wantResponse(t, s, "POST /v1/env", `{"services":["staging-b-db"],"set":{"A":"1"}}`, denied)
		wantResponse(t, s, "GET /v1/projects", "", `"opened_backup":true`)
		for _, path := range []string{"/v1/exec", "/v1/run"} {
			if got := firstExecMessage(t, s, path, "staging-b-db"); !strings.Contains(got, denied) {
				t.Errorf("%s = %s, want a refusal", path, got)
			}
		}
	}
}

func firstExecMessage(t *testing.T, s *Server, path, service string) string {
	server := httptest.NewServer(s.routes())
	defer server.Close()
	c, _, err := websocket.Dial(t.Context(), server.URL+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.CloseNow()
	out := api.NewExecWriter(t.Context(), c)
	request := api.ExecRequest{Service: service, Command: []string{"ls"}}
	if err := out.Send(api.ExecMessage{Order: &request}); err != nil {
		t.Fatal(err)
	}
	_, message, err := c.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return string(message)
}

func TestOpeningIsAuditedWithoutItsRenewals(t *testing.T) {
	n := startTwoProjects(t)
	s, spy := auditedServer(n)
	withBackups(t, n, s)
	for _, c := range []struct{ request, want string }{
		{postOpening + ` {"from":"aa"}`, "ci [staging] backup open staging/b from=aa: ok"},
		{postOpening + `/keep {"ttl":"2m"}`, ""},
		{postOpening + `/keep {"ttl":"4h"}`, "ci [staging] backup open --keep staging/b ttl=4h: ok"},
	} {
		w := requestAs(s.routes(), "ci", c.request)
		if got := spy.take(); got != c.want {
			t.Errorf("%s: recorded %q, want %q; response: %s", c.request, got, c.want, w.Body)
		}
	}
}

func TestOpeningReportsALostNodeAndAFailedRestore(t *testing.T) {
	n := startTwoProjects(t)
	s := withBackups(t, n, rehearsalServer(n, stagingAdmin))
	wantResponse(t, s, postOpening, `{}`, `"node":"n1"`)
	const progress = "GET /v1/projects/staging-b/data"
	wantResponse(t, s, progress, "", `"pending":"restoring 600B`)
	for want, download := range map[string]api.Download{"up to 200B so far": {Bytes: 200}, "stalled": {Stalled: true}} {
		s.backend.Volumes.Downloads = func() map[uint64]api.Download {
			return map[uint64]api.Download{n.View().Restores[0].ID: download}
		}
		wantResponse(t, s, progress, "", want)
	}
	down := fsm.SetNodeStatus{ID: "n1", Status: fsm.NodeDead, Seen: n.View().Applied}
	if _, err := n.ProposeHere(t.Context(), down); err != nil {
		t.Fatal(err)
	}
	wantResponse(t, s, postOpening+"/keep", `{"ttl":"2m"}`, "node n1 is down")
	if _, err := n.ProposeHere(t.Context(), fsm.AbortRestore{ID: n.View().Restores[0].ID, Reason: "lost"}); err != nil {
		t.Fatal(err)
	}
	wantResponse(t, s, progress, "", `"error":"lost"`)
}

// roomTaker lets the node's room run out between the plan and its last command.
type roomTaker struct{ Proposer }

func (p roomTaker) Propose(ctx context.Context, c fsm.Command) (any, error) {
	if restore, ok := c.(fsm.RestoreOpenedBackup); ok {
		restore.Room = 1
		c = restore
	}
	return p.Proposer.Propose(ctx, c)
}

func TestPartlyCommittedOpeningIsRemoved(t *testing.T) {
	n := startTwoProjects(t)
	s := withBackups(t, n, rehearsalServer(n, stagingAdmin))
	s.backend.Proposer = roomTaker{s.backend.Proposer}
	wantResponse(t, s, postOpening, `{}`, "needs 600B")
	if p, _ := n.View().Project("staging-b"); !p.Preview.Removing {
		t.Errorf("copy = %+v, want it removed", p.Preview)
	}
}
