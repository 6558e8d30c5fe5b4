package server

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

func TestEveryRouteDeclaresItsRules(t *testing.T) {
	for _, route := range New(Backend{VolumePeer: idleVolumePeer{}}, slog.New(slog.DiscardHandler)).routeTable() {
		if route.access == (accessRule{}) {
			t.Errorf("%s has no access rule", route.pattern)
		}
		if route.scope == noScopeRule && !route.access.anonymous {
			t.Errorf("%s has no scope rule", route.pattern)
		}
		if route.audit.name == "" {
			t.Errorf("%s has no audit rule", route.pattern)
		}
	}
}

func TestRouteWithoutARuleIsDenied(t *testing.T) {
	s, _ := auditedServer(startTwoProjects(t))
	for name, c := range map[string]struct {
		route route
		who   string
		want  int
	}{
		"all rules":            {route{access: anyRole, scope: filtered, audit: read("new")}, "ci", http.StatusOK},
		"no scope rule":        {route{access: anyRole, audit: read("new")}, "ci", http.StatusForbidden},
		"no audit rule":        {route{access: anyRole, scope: filtered}, "ci", http.StatusForbidden},
		"no access, anonymous": {route{scope: filtered, audit: read("new")}, "anonymous", http.StatusForbidden},
		"no access, admin":     {route{scope: filtered, audit: read("new")}, "eve", http.StatusForbidden},
		"no access, node":      {route{scope: filtered, audit: read("new")}, "node", http.StatusForbidden},
	} {
		c.route.handler = func(*Server, http.ResponseWriter, *http.Request) {}
		if w := requestAs(s.authorize(c.route), c.who, "GET /v1/new"); w.Code != c.want {
			t.Errorf("%s: %d %s, want %d", name, w.Code, w.Body, c.want)
		}
	}
}

// A table that is built for each request costs an allocation or more for each of its routes.
func TestScopedRequestBuildsNoRouteTable(t *testing.T) {
	testutil.WithoutRace(t)
	n := startTwoProjects(t)
	var caller api.Identity
	s := newTestServer(n, WithIdentify(func(*http.Request) api.Identity { return caller }))
	handler, r := s.routes(), httptest.NewRequest(http.MethodGet, "/v1/restores", nil)
	countAllocations := func(projects fsm.UserScope) int {
		caller = api.Identity{Name: "ci", Role: fsm.RoleAdmin, Projects: projects}
		return int(testing.AllocsPerRun(10, func() {
			w := httptest.NewRecorder()
			if handler.ServeHTTP(w, r); w.Code != http.StatusOK {
				t.Fatalf("%d %s, want 200", w.Code, w.Body)
			}
		}))
	}
	extra, limit := countAllocations("staging")-countAllocations(""), len(s.routeTable())
	if extra >= limit {
		t.Errorf("a scope adds %d allocations to a request, want fewer than the %d routes", extra, limit)
	}
}
