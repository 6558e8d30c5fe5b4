package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan/shoptest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// shopServer serves a shop that also has the project prod.
type shopServer struct {
	shoptest.Shop
	*httptest.Server
	*api.Client
	caller api.Identity
}

// startShop calls as a user with a role, who is scoped to shop.
func startShop(t *testing.T, role fsm.Role) *shopServer {
	s := &shopServer{Shop: shoptest.New(t), caller: api.Identity{Name: "ci", Role: role, Projects: "shop"}}
	prod := appspec.Spec{Name: "prod-web", Image: "prod", Project: "prod", Private: true}.WithDefaults()
	s.Do(fsm.PutService{Spec: prod}, fsm.PutProject{Name: "shop", Isolated: true, Base: s.View().Projects[0].Index},
		fsm.Grant{User: fsm.User{Name: "ci", Role: role, Key: "k", Projects: "shop"}})
	n := &fakeNode{Store: s.Store, isLeader: true}
	identify := WithIdentify(func(*http.Request) api.Identity { n.index = n.View().Applied; return s.caller })
	s.Server = httptest.NewServer(newTestServer(n, identify).routes())
	s.Client = api.NewClient(s.Listener.Addr().String(), nil)
	t.Cleanup(func() { s.Client.Close(); s.Server.Close() })
	return s
}

// send returns the status and the body of the response to a request with a deployment header.
func (s *shopServer) send(request, header string) string {
	parts := strings.SplitN(request+" ", " ", 3)
	r, w := httptest.NewRequest(parts[0], parts[1], strings.NewReader(parts[2])), httptest.NewRecorder()
	r.Header.Set(api.DeploymentHeader, url.QueryEscape(header))
	s.Config.Handler.ServeHTTP(w, r)
	return fmt.Sprint(w.Code, " ", w.Body)
}

func (s *shopServer) latest(t *testing.T) api.DeploymentInfo {
	t.Helper()
	list, err := s.Deployments(t.Context(), "shop")
	if err != nil {
		t.Fatal(err)
	}
	return list[0]
}

func (s *shopServer) applyWeb(t *testing.T, image string, r fsm.DeploymentRequest) {
	t.Helper()
	r.Command = fsm.CommandApply
	ctx := api.WithDeployment(t.Context(), r)
	if err := s.Client.Apply(ctx, shoptest.Spec("web", image), api.ApplyOptions{}); err != nil {
		t.Fatal(err)
	}
}

func TestScopedDeployerDeploysAndRollsBack(t *testing.T) {
	s, ctx := startShop(t, fsm.RoleDeploy), t.Context()
	before := s.View()
	request := api.CheckpointRequest{Timeout: appspec.Duration(time.Minute), Dry: true}
	if p, err := s.BeginCheckpoint(ctx, "shop", request); err != nil || len(p.Volumes) != 1 || s.View() != before {
		t.Fatalf("dry checkpoint = %+v, %v; want volume data, and no change", p, err)
	}
	request.Dry = false
	begun, err := s.BeginCheckpoint(ctx, "shop", request)
	if err != nil {
		t.Fatal(err)
	}
	if c, err := s.Client.Checkpoint(ctx, "shop", begun.ID); err != nil || c.Status != fsm.CheckpointCopying {
		t.Errorf("checkpoint = %+v, %v; want it copying", c, err)
	}

	id := s.TakeCheckpoint()
	s.applyWeb(t, "web:2", fsm.DeploymentRequest{ID: "a", Commit: "c0ffee", Checkpoint: id, Remaining: []string{"db"}})
	request.Commit, request.Services = "c0ffee", []string{"db"}
	if p, err := s.BeginCheckpoint(ctx, "shop", request); err != nil || p.Continues != 2 || p.ID != 0 {
		t.Errorf("checkpoint of a repeat = %+v, %v; want none, because it continues deployment 2", p, err)
	}
	same := api.WithDeployment(ctx, fsm.DeploymentRequest{ID: "a", Command: fsm.CommandApply})
	if err := s.Restart(same, "db", ""); err != nil {
		t.Fatal(err)
	}
	d := s.latest(t)
	if d.Number != 2 || d.By != "ci" || len(d.Revisions) != 2 || d.Checkpoint.Status != fsm.CheckpointStored {
		t.Errorf("deployment = %+v, want number 2 by ci, with both services and a stored checkpoint", d)
	}

	before = s.View()
	if p, err := s.RollBackProject(ctx, "shop", api.ProjectRollbackRequest{Dry: true}); err != nil || p.To != 1 {
		t.Errorf("dry rollback = %+v, %v; want deployment 1", p, err)
	}
	stale := api.ProjectRollbackRequest{To: 1, Base: 1}
	if _, err := s.RollBackProject(ctx, "shop", stale); !errors.Is(err, fsm.ErrStale) {
		t.Errorf("rollback from an earlier base: %v, want it stale", err)
	}
	if _, err := s.RollBackData(ctx, "shop", api.ProjectRollbackRequest{To: 1}); !errors.Is(err, api.ErrForbidden) {
		t.Errorf("rollback with data: %v, want it forbidden", err)
	}
	if len(s.View().Events) != len(before.Events) {
		t.Fatalf("the state has changed: %+v", s.View().Events[len(before.Events):])
	}
	if _, err := s.RollBackProject(ctx, "shop", api.ProjectRollbackRequest{Why: "slow"}); err != nil {
		t.Fatal(err)
	}
	web, _ := s.View().Service("web")
	if d := s.latest(t); d.Number != 3 || d.To != 1 || d.Why != "slow" || web.Spec.Image != "web:1" {
		t.Errorf("deployment = %+v with image %s, want number 3 back at 1 and web:1", d, web.Spec.Image)
	}
}

func TestScopedAdminRollsBackWithData(t *testing.T) {
	s, ctx := startShop(t, fsm.RoleAdmin), t.Context()
	s.FailMigration(s.TakeCheckpoint())
	for range 2 {
		if _, err := s.RollBackData(ctx, "shop", api.ProjectRollbackRequest{To: 1}); err != nil {
			t.Fatal(err)
		}
	}
	if d := s.latest(t); d.Number != 3 || d.Progress == "" {
		t.Errorf("deployment = %+v, want number 3 in progress", d)
	}
	for _, request := range []string{
		`POST /v1/plan {"name":"web","image":"web:3","project":"shop","private":true}`,
		"POST /v1/services/web/restart {}", "POST /v1/services/web/stop", "DELETE /v1/services/web",
		"POST /v1/projects/shop/rollback {}",
	} {
		if got := s.send(request, ""); !strings.HasPrefix(got, "409") || !strings.Contains(got, "--with-data --to 1") {
			t.Errorf("%s: %s, want a conflict that names the command", request, got)
		}
	}

	other := api.Impairment{What: api.RollbackImpairment, Subject: "prod"}
	all := api.Status{Impaired: append(api.RollbackImpairments(s.View()), other)}
	backend := Backend{State: fixedState{view: s.View()}, Status: fixedStatus{status: all}}
	got := New(backend, slog.New(slog.DiscardHandler)).scopedTo(s.caller).backend.Status.Status(ctx).Impaired
	if len(got) != 1 || got[0].Subject != "shop" {
		t.Errorf("impaired = %+v, want only the rollback of shop", got)
	}
}

func TestDataAreNotAbandonedDuringARollback(t *testing.T) {
	s, ctx := startShop(t, fsm.RoleAdmin), t.Context()
	s.caller.Projects = ""
	s.FailMigration(s.TakeCheckpoint())
	if _, err := s.AbandonVolume(ctx, "data", api.MoveRequest{To: "n2", Dry: true}); err != nil {
		t.Fatalf("before the rollback: %v", err)
	}
	if _, err := s.RollBackData(ctx, "shop", api.ProjectRollbackRequest{To: 1}); err != nil {
		t.Fatal(err)
	}
	_, err := s.AbandonVolume(ctx, "data", api.MoveRequest{To: "n2"})
	if !errors.Is(err, fsm.ErrProjectConflict) || !strings.Contains(err.Error(), "--with-data --to 1") {
		t.Errorf("error = %v, want a conflict that names the rollback", err)
	}
}

var projectRequests = []string{"GET /v1/projects/%s/deployments", "GET /v1/projects/%s/checkpoints/1",
	`POST /v1/projects/%s/checkpoints {"timeout":"1m"}`, `POST /v1/projects/%s/rollback {"to":1}`,
	`POST /v1/projects/%s/data-rollback {"to":1}`}

func TestScopedUserCannotTellAnotherProjectFromNone(t *testing.T) {
	s := startShop(t, fsm.RoleAdmin)
	for _, request := range projectRequests {
		other, none := s.send(fmt.Sprintf(request, "prod"), ""), s.send(fmt.Sprintf(request, "none"), "")
		if !strings.HasPrefix(other, "403") || other != strings.ReplaceAll(none, "none", "prod") {
			t.Errorf("%s: %s, want it forbidden like %s", request, other, none)
		}
	}
}

func TestScopedUserCannotReturnToWhatTheyCouldNotApply(t *testing.T) {
	for name, edit := range map[string]func(*appspec.Spec){
		"a host path": func(spec *appspec.Spec) { spec.Mounts = []appspec.Mount{{Source: "/srv", Target: "/srv"}} },
		"another project's volume": func(spec *appspec.Spec) {
			spec.Volumes = []appspec.Volume{{Name: "files", Target: "/files", Scope: appspec.ScopeCluster}}
		},
	} {
		s, web := startShop(t, fsm.RoleAdmin), shoptest.Spec("web", "web:2")
		owner := shoptest.Spec("prod-files", "prod", appspec.Volume{Name: "files"})
		owner.Project = "prod"
		edit(&web)
		s.Do(fsm.PutService{Spec: owner}, fsm.PutService{Spec: web, Share: true})
		s.Succeed("web")
		if got := s.send(`POST /v1/projects/shop/checkpoints {"dry":true}`, ""); strings.Contains(got, "prod") {
			t.Errorf("%s: checkpoint = %s, want nothing of prod", name, got)
		}
		s.applyWeb(t, "web:3", fsm.DeploymentRequest{Checkpoint: s.TakeCheckpoint()})
		for _, request := range []string{`rollback {"dry":true}`, `rollback {"to":2}`, `data-rollback {"to":2}`,
			`data-rollback {"to":2,"volumes":["data"],"dry":true}`} {
			got := s.send("POST /v1/projects/shop/"+request, "")
			if !strings.Contains(got, "cannot roll back to revision 2") || strings.Contains(got, "prod") {
				t.Errorf("%s: %s: %s, want a refusal that does not name prod", name, request, got)
			}
		}
	}
}

func TestDeploymentsNeedTheirLevel(t *testing.T) {
	n := &fakeNode{Store: fsm.NewStore(), isLeader: true, index: 1}
	shoptest.Shop{Store: n.Store, T: t}.Do(fsm.InitCluster{ClusterID: "c1", Level: fsm.DeploymentLevel - 1})
	c, ctx := serve(t, n), api.WithDeployment(t.Context(), fsm.DeploymentRequest{ID: "a", Command: fsm.CommandApply})
	err := errors.Join(c.Apply(ctx, shoptest.Spec("web", "web:1"), api.ApplyOptions{}), c.Restart(ctx, "web", ""))
	_, rollbackErr := c.RollBack(ctx, "web", 1, "")
	if err = errors.Join(err, rollbackErr, c.Delete(ctx, "web")); err != nil || len(n.View().Histories) > 0 {
		t.Errorf("changes with the header: %v, and histories %+v; want neither", err, n.View().Histories)
	}
	h := newTestServer(n, asAdmin).routes()
	for _, request := range projectRequests {
		if body := requestAs(h, "", fmt.Sprintf(request, "shop")).Body.String(); !strings.Contains(body, `"level"`) {
			t.Errorf("%s: %s, want the code level", request, body)
		}
	}
}

func TestBadDeploymentRequests(t *testing.T) {
	s := startShop(t, fsm.RoleAdmin)
	s.caller = api.Identity{Name: "eve", Role: fsm.RoleAdmin}
	before := s.View().Changed
	for request, want := range map[string]string{
		"GET /v1/projects/none/deployments":                            "no_such_project",
		"GET /v1/projects/shop/checkpoints/cp-1":                       "expected the number of a checkpoint",
		`POST /v1/projects/shop/checkpoints {}`:                        "a timeout",
		`POST /v1/projects/shop/checkpoints {"modes":{"data":"on"}}`:   `for volume \"data\", got \"on\"`,
		`POST /v1/projects/shop/rollback {"to":7}`:                     "has no deployment 7",
		`POST /v1/projects/shop/rollback {"to":1,"volumes":["data"]}`:  "only a rollback with data",
		`POST /v1/projects/shop/rollback {"atomic":true}`:              "is not a failed 'apply --atomic'",
		`POST /v1/projects/shop/data-rollback {}`:                      "needs the deployment to return to",
		`POST /v1/projects/shop/data-rollback {"to":1}`:                "no checkpoint has been taken since",
		`POST /v1/projects/shop/data-rollback {"to":1,"volume":"any"}`: "volume",
	} {
		if got := s.send(request, ""); got[0] != '4' || !strings.Contains(got, want) {
			t.Errorf("%s: %s, want a refusal with %q", request, got, want)
		}
	}
	for _, header := range []string{"{", "null", `{"command":"upgrade"}`,
		`{"command":"apply","remaining":["\u001b[2J"]}`,
		`{"command":"apply","id":"` + strings.Repeat("x", maxDeploymentHeader) + `"}`} {
		for _, request := range []string{`POST /v1/services {"name":"new","image":"new","private":true}`,
			"DELETE /v1/services/web", "POST /v1/services/web/restart {}", "POST /v1/services/web/rollback {}"} {
			got := s.send(request, header)
			if !strings.HasPrefix(got, "400") || !strings.Contains(got, api.DeploymentHeader) {
				t.Errorf("%s with %.40s: %s, want the header refused", request, header, got)
			}
		}
	}
	if s.View().Changed != before {
		t.Errorf("the state has changed: %+v", s.View().History("shop"))
	}
}

func TestTextsOfADeploymentAreShortAndPlain(t *testing.T) {
	s, text := startShop(t, fsm.RoleDeploy), "a\x1b[2J\r\n\tb\a "+strings.Repeat("x", 5000)
	s.applyWeb(t, "web:2", fsm.DeploymentRequest{ID: text, Commit: text, Why: strings.Repeat(text, 10)})
	if stored, _ := json.Marshal(s.View().History("shop").Latest()); len(stored) > 5*fsm.MaxReason {
		t.Errorf("the deployment takes %d bytes, want at most %d", len(stored), 5*fsm.MaxReason)
	}
	if d := s.latest(t); !strings.HasPrefix(d.Why, "a b x") || d.Commit != d.Why {
		t.Errorf("why = %q and commit = %q, want one line without control characters", d.Why, d.Commit)
	}
}

func TestDeploymentGetsOnlyItsOwnCheckpoint(t *testing.T) {
	for name, since := range map[string]func(s *shopServer, id uint64){
		"that of another deployment": func(s *shopServer, id uint64) { s.FailMigration(id) },
		"from before another":        func(s *shopServer, _ uint64) { s.FailMigration(0) },
	} {
		s := startShop(t, fsm.RoleDeploy)
		id := s.TakeCheckpoint()
		since(s, id)
		s.applyWeb(t, "web:3", fsm.DeploymentRequest{ID: "a", Checkpoint: id})
		if d := s.latest(t); d.Checkpoint != nil || !d.NoCheckpoint {
			t.Errorf("%s: deployment = %+v, want no checkpoint", name, d)
		}
	}
}
