package server

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	postRehearsal = "POST /v1/projects/staging/rehearsals/r"
	postRehearsed = "POST /v1/projects/staging-r/rehearsed-services"
)

// sealOnceKeys is markingKeys that, like the real ones, leaves a sealed value as it is.
type sealOnceKeys struct{ markingKeys }

func (k sealOnceKeys) Seal(s appspec.Spec) (appspec.Spec, error) {
	s, _ = k.Unseal(s) // it cannot fail
	return k.markingKeys.Seal(s)
}

type closerFunc func() error

func (f closerFunc) CheckClosable() error { return f() }

func rehearsalServer(n *fakeNode, caller api.Identity) *Server {
	server := newTestServer(n, WithIdentify(func(*http.Request) api.Identity { return caller }))
	server.backend.Keys, server.backend.Unsealer = sealOnceKeys{}, sealOnceKeys{}
	return server
}

// wantResponse sends a request, and returns the body of the response, which must contain want.
func wantResponse(t *testing.T, server *Server, route, body, want string) string {
	t.Helper()
	method, path, _ := strings.Cut(route, " ")
	w := httptest.NewRecorder()
	server.routes().ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
	if !strings.Contains(w.Body.String(), want) {
		t.Errorf("%s = %d %s, want %s", route, w.Code, w.Body, want)
	}
	return w.Body.String()
}

// stagingSpec returns the spec of staging's service as JSON, after an edit.
func stagingSpec(n *fakeNode, edit func(*appspec.Spec)) string {
	sv, _ := n.View().Service("staging-db")
	edit(&sv.Spec)
	body, _ := json.Marshal(sv.Spec)
	return string(body)
}

func TestRehearsalHasTheSecretsOfItsParent(t *testing.T) {
	n := startTwoProjects(t)
	set := fsm.ServiceEnv{Service: "staging-db", Base: 1, Values: map[string]string{"SET": "staging-db=set"}}
	if _, err := n.ProposeHere(t.Context(), fsm.SetEnv{Request: "1", Services: []fsm.ServiceEnv{set}}); err != nil {
		t.Fatal(err)
	}
	body := stagingSpec(n, func(s *appspec.Spec) {
		s.EnvSet, s.SecretEnv = nil, map[string]string{"URL": "postgres://pg.example/shop"}
		s.Files = []appspec.File{{Target: "/run/key", Content: "key", Secret: true}}
	})
	server := rehearsalServer(n, stagingAdmin)
	wantResponse(t, server, postRehearsal, `{}`, `"new":true`)
	for range 2 { // a client may repeat a request
		wantResponse(t, server, postRehearsed+"?keep_image=1", body, `{"service":"staging-r-db"}`)
	}
	sv, _ := n.View().Service("staging-r-db")
	env := sv.Spec.Environment()
	if env["SET"] != "staging-r-db=set" || env["URL"] != "staging-r-db=postgres://pg.example/shop" ||
		len(sv.Spec.Files) != 1 || sv.Spec.Files[0].Content != "staging-r-db=key" {
		t.Errorf("variables = %q, files = %+v; want each sealed for the copy", env, sv.Spec.Files)
	}
	if r := sv.Newest(); r.Number != 1 || r.Fingerprint != "1:staging" {
		t.Errorf("revision = %+v, want the first, with the parent's image", r)
	}
}

func TestRehearsedServiceMayDependOnOneThatIsNew(t *testing.T) {
	server := rehearsalServer(startTwoProjects(t), api.Identity{Name: "dan", Role: fsm.RoleDeploy})
	spec := func(name, more string) string {
		return `{"name": "staging-` + name + `", "project": "staging", "image": "app", "private": true, ` + more +
			`"separated": {"services": {"` + name + `": "staging-` + name + `"}}}`
	}
	wantResponse(t, server, postRehearsal, `{}`, `"new":true`)
	wantResponse(t, server, postRehearsed, spec("cache", ""), `{"service":"staging-r-cache"}`)
	wantResponse(t, server, postRehearsed, spec("web", `"depends_on": {"staging-cache": "healthy"}, `),
		`{"service":"staging-r-web","depends_on":["staging-r-cache"]}`)
}

func TestRehearsalNeedsAScopeWithTheProject(t *testing.T) {
	n := startTwoProjects(t)
	user := fsm.User{Name: "pr", Role: fsm.RoleDeploy, Key: "kp", Projects: "previews:staging"}
	if _, err := n.ProposeHere(t.Context(), fsm.Grant{User: user}); err != nil {
		t.Fatal(err)
	}
	owner := rehearsalServer(n, api.Identity{Name: "ci", Role: fsm.RoleDeploy, Projects: "staging"})
	pr := rehearsalServer(n, api.Identity{Name: "pr", Role: fsm.RoleDeploy, Projects: user.Projects})
	pr.backend.LogSearch = struct{ LogSearcher }{} // it must not be called
	const denied, hidden = "permission denied", "no such service"
	for _, step := range []struct{ route, body, ofPreviews, ofProject string }{
		{postRehearsal, `{}`, denied, `"project":"staging-r"`},
		{postRehearsed + "?keep_image=1", stagingSpec(n, func(*appspec.Spec) {}), denied, "staging-r-db"},
		{"POST /v1/projects/staging-r/data", `{}`, denied, "staging-r-staging-db starts empty"},
		{"POST /v1/services/staging-r-db/start", `{}`, hidden, "{}"},
		{"GET /v1/services/staging-r-db", "", hidden, `"project":"staging-r"`},
		{"GET /v1/logs?service=staging-r-db", "", hidden, "hello"},
		{"GET /v1/logs/search?project=staging-r", "", denied, ""},
		{"GET /v1/previews?rehearsals=1", "", "[]", `"url":""`},
		{"GET /v1/previews", "", "[]", "[]"},
		{"GET /v1/projects", "", "[]", `"preview_of":"staging"`},
		{"GET /v1/volumes", "", "", ""},
		{"GET /v1/events", "", "", "rehearsal-created"},
		{"DELETE /v1/projects/staging/previews/r", "", denied, "{}"},
	} {
		if got := wantResponse(t, pr, step.route, step.body, step.ofPreviews); step.ofPreviews == "" &&
			strings.Contains(got, "staging-r") {
			t.Errorf("%s shows the rehearsal to a user with only the previews: %s", step.route, got)
		}
		if step.ofProject != "" {
			wantResponse(t, owner, step.route, step.body, step.ofProject)
		}
	}
}

func TestRehearsalLastsAtMostAnHour(t *testing.T) {
	n := startTwoProjects(t)
	for body, want := range map[string]time.Duration{`{}`: time.Hour, `{"ttl": "48h"}`: time.Hour,
		`{"ttl": "2m"}`: 2 * time.Minute} {
		wantResponse(t, rehearsalServer(n, stagingAdmin), postRehearsal, body, `"expires"`)
		if p, _ := n.View().Project("staging-r"); p.Preview.Expires != n.Report().Now+want.Milliseconds() {
			t.Errorf("%s: expires at %d ms, want after %s", body, p.Preview.Expires, want)
		}
	}
}

func TestRehearsalIsRefusedWhereItCannotRun(t *testing.T) {
	n := startTwoProjects(t)
	server := rehearsalServer(n, stagingAdmin)
	server.backend.Closer = closerFunc(func() error { return errors.New("the firewall is off") })
	if wantResponse(t, server, postRehearsal, `{}`, "the firewall is off"); n.View().IsRehearsal("staging-r") {
		t.Error("the rehearsal was created")
	}
	old := &fakeNode{Store: fsm.NewStore(), isLeader: true}
	if _, err := old.ProposeHere(t.Context(), fsm.InitCluster{ClusterID: "c1", Level: fsm.ProjectLevel}); err != nil {
		t.Fatal(err)
	}
	for _, route := range []string{postRehearsal, postRehearsed} {
		wantResponse(t, rehearsalServer(old, api.Identity{Name: "dan", Role: fsm.RoleDeploy}), route, `{}`, "level 19")
	}
}
