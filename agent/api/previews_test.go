package api

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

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
	admin, dan := Identity{Name: "root", Role: fsm.RoleAdmin}, Identity{Name: "dan", Role: fsm.RoleDeploy}
	pr := Identity{Name: "pr", Role: fsm.RoleDeploy, Projects: "previews:staging"}
	hash := "$2y$10$" + strings.Repeat("h", 53)
	spec := func(project, host string) string {
		body, _ := json.Marshal(appspec.Spec{Name: project + "-web", Image: "web", Project: project, Hosts: []string{host}, Scale: appspec.Scale{Max: 1},
			Resources: appspec.Resources{MemoryMiB: 64}, Separated: appspec.Separated{Services: map[string]string{"web": project + "-web"}}})
		return string(body)
	}
	const settings, previews = "POST /v1/projects/staging", "/v1/projects/staging/previews/"
	for _, step := range []struct {
		caller            Identity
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
		server := newTestServer(n, WithIdentify(func(*http.Request) Identity { return step.caller }))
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
	if err := authorizeProposal(Identity{Node: "n2"}, n.View(), fsm.PutProject{Name: "staging", By: "dan"}); err == nil {
		t.Error("the leader lets a user with the role deploy change the settings for previews")
	}
}

func TestPreviewMayNotUseItsParentsDatabase(t *testing.T) {
	for _, c := range []struct {
		key, value string
		refused    bool
	}{
		{"URL", "postgres://app:secret@pg.example:5432/shop?sslmode=require", true},
		{"URL", "jdbc:mysql://192.0.2.7/shop", true},
		{"OPTIONS", "--store mongodb://db:1,other.example:2/shop --verbose", true},
		{"URL", "postgres://app:secret@postgres/shop", true}, // another project's service
		{"URL", "redis://cache:6379", true},                  // the parent's, and shared with its previews
		{"DATABASE_URL", "https://db.example/secret", true},
		{"API", "https://api.example/secret", false},
		{"MAIL", "smtp://app:secret@mail.example", false},
		{"URL", "postgres://app:se@cret@db:5432/shop", false},
		{"URL", "postgres://db.orch/shop", false},
		{"URL", "amqp://queue", false},
		{"URL", "redis://[::1]:6379", false},
	} {
		parent, _ := markingKeys{}.Seal(appspec.Spec{Name: "web", Project: "shop", SecretEnv: map[string]string{c.key: c.value}})
		v := &fsm.State{Services: []fsm.Service{{Name: "cache", Spec: appspec.Spec{Name: "cache", Project: "shop", SharedWith: []string{"previews:shop"}}}, {Name: "web", Spec: parent}},
			Projects: []fsm.Project{{Name: "shop", Names: []string{"db", "cache"}}, {Name: "shop-a", Isolated: true, Names: []string{"queue"}, Preview: fsm.Preview{Parent: "shop"}}}}
		check := func(value string) error {
			return checkPreviewDatabase(v, markingKeys{}, appspec.Spec{Name: "shop-a-web", Project: "shop-a", Env: map[string]string{c.key: value}})
		}
		err := check(c.value)
		if (err != nil) != c.refused || c.refused && (strings.Contains(err.Error(), "://") || !strings.Contains(err.Error(), c.key+" of service") ||
			!strings.Contains(err.Error(), "orchctl project set shop --preview-shared-database")) {
			t.Errorf("%s=%s: error = %v, want refused: %t, with the variable and the flag but not the value", c.key, c.value, err, c.refused)
		}
		if err := check("postgres://app:secret@pg.example:5432/preview"); err != nil {
			t.Errorf("another database: %v", err)
		}
		v.Projects[0].Settings.Previews.SharedDatabase = true
		if err := check(c.value); err != nil {
			t.Errorf("with the flag: %v", err)
		}
	}
}

func TestSameDatabaseInAnotherSpelling(t *testing.T) {
	parse := func(url string) databaseURL { return databaseURLs(appspec.Spec{Env: map[string]string{"URL": url}})[0] }
	parent := parse("postgres://app:secret@pg.example:5432/shop")
	for url, want := range map[string]bool{
		"postgres://app:secret@pg.example/shop":                      true,
		"postgresql://app:other@PG.example:5432/shop/":               true,
		"postgres://app@pg.example:5432/shop?sslmode=require":        true,
		"postgres://app@standby.example,pg.example/shop":             true,
		"jdbc:postgresql://pg.example/shop?user=app&password=secret": true,
		"postgres://app@pg.example?dbname=shop":                      true,
		"postgres://app@pg.example?dbname=preview":                   false,
		"postgres://app:secret@pg.example:5433/shop":                 false,
		"postgres://app:secret@pg.example:5432/shop2":                false,
		"postgres://preview:secret@pg.example:5432/shop":             false,
		"postgres://app:secret@pg2.example:5432/shop":                false,
	} {
		same := func(a, b databaseURL) bool {
			a.key = "URL"
			return indexDatabases([]databaseURL{a}).keyOf(b) == a.key
		}
		if u := parse(url); same(u, parent) != want || same(parent, u) != want {
			t.Errorf("%s: same database = %t, want %t", url, !want, want)
		}
	}
}

func FuzzDatabaseURLs(f *testing.F) {
	f.Add("postgres://app:p@ss@[::1]:5432,db/shop?a=b redis://:")
	f.Fuzz(func(t *testing.T, value string) {
		for _, u := range databaseURLs(appspec.Spec{Env: map[string]string{"DB": value}}) {
			if leadsOutside(&fsm.State{}, fsm.Project{}, appspec.Spec{}, u.hosts); !strings.Contains(value, u.url) || !strings.Contains(u.url, u.hosts) {
				t.Errorf("%+v is not part of %q", u, value)
			}
		}
	})
}
