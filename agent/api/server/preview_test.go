package server

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// markingKeys seals a value by marking it with its service.
type markingKeys struct{ KeyManager }

func (markingKeys) Seal(s appspec.Spec) (appspec.Spec, error) {
	return s.MapSecrets(func(_, _, value string) (string, error) { return s.Name + "=" + value, nil })
}

func (markingKeys) Unseal(s appspec.Spec) (appspec.Spec, error) {
	return s.MapSecrets(func(_, _, value string) (string, error) { return strings.TrimPrefix(value, s.Name+"="), nil })
}

func TestPreviewRoutes(t *testing.T) {
	n := startTwoProjects(t)
	for _, c := range []fsm.Command{fsm.PutProject{Name: "staging-x", Isolated: true},
		fsm.Grant{User: fsm.User{Name: "pr", Role: fsm.RoleDeploy, Key: "kp", Projects: "previews:staging"}}} {
		if _, err := n.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	admin, dan := api.Identity{Name: "root", Role: fsm.RoleAdmin}, api.Identity{Name: "dan", Role: fsm.RoleDeploy}
	pr := api.Identity{Name: "pr", Role: fsm.RoleDeploy, Projects: "previews:staging"}
	hash := "$2y$10$" + strings.Repeat("h", 53)
	spec := func(project, host string) string {
		body, _ := json.Marshal(appspec.Spec{Name: project + "-web", Image: "web", Project: project, Hosts: []string{host}, Scale: appspec.Scale{Max: 1},
			Resources: appspec.Resources{MemoryMiB: 64}, Separated: appspec.Separated{Services: map[string]string{"web": project + "-web"}}})
		return string(body)
	}
	const settings, previews = "POST /v1/projects/staging", "/v1/projects/staging/previews/"
	for _, step := range []struct {
		caller            api.Identity
		route, body, want string
	}{
		{pr, "POST " + previews + "a", `{}`, "--preview-domain"},
		{dan, settings, `{"previews": {"domain": "p.example"}}`, "requires the role admin"},
		{dan, "POST /v1/projects", `{"name": "new", "previews": {"domain": "p.example"}}`, "requires the role admin"},
		{stagingAdmin, settings, `{"previews": {"domain": "p.example"}}`, "ask an unscoped user"},
		{admin, settings, `{"previews": {"domain": "*.p.example"}}`, "without *"},
		{admin, settings, `{"previews": {"max": -1}}`, "--max-previews"},
		{admin, settings, `{"previews": {"sleep_after": "1ms"}}`, "at least 1s"},
		{admin, settings, `{"previews": {"data": true}}`, "must not be public"},
		{admin, settings, `{"previews": {"allow": ["office"]}}`, "an IP address or a prefix"},
		{admin, settings, `{"previews": {"basic_auth": {"team": "hhhhhhhh"}}}`, "expected a bcrypt hash"},
		{admin, settings, `{"previews": {"domain": "p.example", "allow": [], "basic_auth": {"team": "` + hash + `"}}}`, "{}"},
		{dan, settings, `{"ports": [5432]}`, "{}"},
		{admin, "GET /v1/projects", "", `"basic_auth":{"team":""}`},
		{pr, "GET /v1/projects", "", "[]"}, // or 'down' would report that the parent has nothing to remove
		{pr, "POST " + previews + "a", `{"ttl": "-1h"}`, "--ttl"},
		{pr, "POST " + previews + "a", `{"with_data": true}`, "--preview-data"},
		{pr, "POST " + previews + "a", `{"dry_run": true}`, `"new":true`},
		{pr, "GET /v1/previews", "", "[]"},
		{pr, "POST " + previews + "a", `{}`, `"new":true`},
		{pr, "POST " + previews + "x", `{"dry_run": true}`, "is not a preview of staging"},
		{pr, "DELETE " + previews + "x", "", "has no preview"},
		{pr, "POST /v1/projects/prod/previews/a", `{}`, "scoped to the previews of project staging"},
		{pr, "POST /v1/services", spec("staging", "a-staging.p.example"), "permission denied"},
		{pr, "POST /v1/services", spec("staging-x", "x-staging.p.example"), "permission denied"},
		{pr, "POST /v1/services", spec("staging-a", "shop.example"), "expected a-staging.p.example"},
		{admin, "POST /v1/plan", spec("staging-a", "shop.example"), "expected a-staging.p.example"},
		{pr, "POST /v1/services", spec("staging-a", "a-staging.p.example"), "{}"},
		{pr, "GET /v1/projects", "", `[{"name":"staging-a"`},
		{pr, "POST /v1/services/staging-db/stop", `{}`, "no such service"},
		{pr, "POST /v1/projects/staging/names", `{}`, "permission denied"},
		{stagingAdmin, "GET /v1/previews", "", `"url":"http://a-staging.p.example","urls":{"web":"http://a-staging.p.example"}`},
		{pr, "DELETE " + previews + "a", "", "{}"},
		{pr, "GET /v1/previews", "", `"state":"removing"`},
	} {
		server := newTestServer(n, WithIdentify(func(*http.Request) api.Identity { return step.caller }))
		server.backend.Keys, server.backend.Unsealer = markingKeys{}, markingKeys{}
		method, path, _ := strings.Cut(step.route, " ")
		w := httptest.NewRecorder()
		server.routes().ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(step.body)))
		got := w.Body.String()
		if !strings.Contains(got, step.want) || strings.Contains(got, "hhhhhhhh") || step.caller == pr && w.Code == http.StatusOK && strings.Contains(got, "-db") {
			t.Errorf("%s: %s %s = %s, want %s, and no hash or service of the parent", step.caller.Name, step.route, step.body, got, step.want)
		}
	}
	if p, _ := n.View().Project("staging"); p.Settings.Previews.BasicAuth["team"] != "previews:staging="+hash {
		t.Errorf("stored users = %q, want the hash sealed once", p.Settings.Previews.BasicAuth)
	}
	if err := authorizeProposal(api.Identity{Node: "n2"}, n.View(), fsm.PutProject{Name: "staging", By: "dan"}); err == nil {
		t.Error("the leader lets a user with the role deploy change the settings for previews")
	}
}
