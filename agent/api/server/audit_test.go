package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"orch/agent/api"
	"orch/fsm"
)

// auditSpy stands in for package audit, which imports this one.
type auditSpy struct {
	Auditor
	mu      sync.Mutex
	entries []api.AuditEntry
	query   api.AuditQuery
}

func (s *auditSpy) Record(e api.AuditEntry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries = append(slices.DeleteFunc(s.entries, func(old api.AuditEntry) bool { return old.ID == e.ID }), e)
}

func (s *auditSpy) Search(_ context.Context, q api.AuditQuery, _ func(api.AuditEntry) error) error {
	s.query = q
	return nil
}

// take returns the entries as text, and forgets them.
func (s *auditSpy) take() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var lines []string
	for _, e := range s.entries {
		lines = append(lines, fmt.Sprintf("%s [%s] %s %s %s: %s %s", e.User, e.Project, e.Action, e.Subject, e.Detail, e.Result, e.Code))
	}
	s.entries = nil
	return strings.Join(strings.Fields(strings.ReplaceAll(strings.Join(lines, "; "), " :", ":")), " ")
}

// auditedServer takes its caller from the header Who, and without it serves dan.
func auditedServer(n *fakeNode) (*Server, *auditSpy) {
	callers := map[string]api.Identity{
		"": {Name: "dan", Role: fsm.RoleDeploy}, "ann": {Name: "ann", Role: fsm.RoleRead}, "eve": {Name: "eve", Role: fsm.RoleAdmin},
		"ci": stagingAdmin, "node": {Name: "node n2", Node: "n2"}, "revoked": {Name: "bob", Refused: api.ErrRemoved}, "anonymous": {Key: "k"},
	}
	s := newTestServer(n, WithIdentify(func(r *http.Request) api.Identity { return callers[r.Header.Get("Who")] }))
	spy := &auditSpy{}
	s.backend.Audit = spy
	return s, spy
}

func requestAs(h http.Handler, who, request string) *httptest.ResponseRecorder {
	parts := strings.SplitN(request+" ", " ", 3)
	r, w := httptest.NewRequest(parts[0], parts[1], strings.NewReader(parts[2])), httptest.NewRecorder()
	r.Header.Set("Who", who)
	h.ServeHTTP(w, r)
	return w
}

func TestRequestsInTheAuditLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, spy := auditedServer(startTwoProjects(t))
		h := s.routes()
		for _, c := range []struct{ who, request, want string }{
			{"", `POST /v1/services/prod-db/scale {"count":1}`, "dan [prod] scale prod-db count=1: ok"},
			{"", `POST /v1/services/prod-db/stop?dry=1`, "dan [prod] stop prod-db : ok"},
			{"", `POST /v1/services?service=prod-db {"name":"web","image":"web:1","env":{"A":"hunter2"}}`, "dan [] apply web image=web:1: ok"},
			{"", `POST /v1/services/none/restart`, "dan [] restart none : failed no_such_service"},
			{"", `GET /v1/services/none`, ""},
			{"", `GET /v1/ps`, ""},
			{"ann", `GET /v1/requests`, ""},
			{"ann", `GET /v1/stats/period`, ""},
			{"", `POST /v1/plan {"name":"web","image":"web:2"}`, ""},
			{"", `POST /v1/volumes/prod-db/move {"to":"n9","dry":true}`, ""},
			{"eve", `DELETE /v1/volumes/prod-db?dry=1`, ""},
			{"node", `POST /v1/transfer {"to":"n1"}`, ""},
			{"ci", `GET /v1/services/none`, ""},
			{"ci", `GET /v1/services/prod-db`, "ci [prod] get prod-db : refused forbidden"},
			{"ci", `GET /v1/volumes/prod-db/export`, "ci [prod] volume export prod-db : refused forbidden"},
			{"ci", `GET /v1/services/prod-db/forward?port=1`, "ci [prod] forward prod-db : refused forbidden"},
			{"ci", `GET /v1/token`, "ci [] token show : refused forbidden"},
			{"ann", `GET /v1/exec?service=staging-db`, "ann [staging] exec staging-db : refused forbidden"},
			{"ann", `POST /v1/propose`, "ann [] POST /v1/propose : refused forbidden"},
			{"ci", `POST /v1/plan {"name":"new","image":"web:1","project":"prod"}`, "ci [prod] apply new image=web:1: refused forbidden"},
			{"", `GET /v1/projects/prod/deployments`, ""},
			{"", `POST /v1/projects/prod/checkpoints {"dry":true}`, ""},
			{"", `POST /v1/projects/prod/checkpoints {"timeout":"5s"}`, "dan [prod] checkpoint prod timeout=5s: ok"},
			{"", `POST /v1/projects/prod/rollback {"to":1,"dry":true}`, ""},
			{"", `POST /v1/projects/prod/rollback {"to":1}`, "dan [prod] rollback prod to=1: ok"},
			{"eve", `POST /v1/projects/prod/data-rollback {"to":1,"volumes":["prod-db"]}`,
				"eve [prod] rollback --with-data prod to=1 volumes=prod-db: failed volume_conflict"},
			{"ci", `GET /v1/projects/prod/deployments`, "ci [prod] history prod : refused forbidden"},
			{"", `DELETE /v1/services/prod-db`, "dan [prod] service rm prod-db : ok"},
			{"revoked", `GET /v1/ps`, "bob [] ps : refused removed"},
			{"anonymous", `POST /v1/admit {"node":{"id":"n7"},"secret":"AAAA"}`, "[] admit node n7 : failed not_member"},
		} {
			w := requestAs(h, c.who, c.request)
			if got, want := strings.ReplaceAll(spy.take(), " :", ":"), strings.ReplaceAll(c.want, " :", ":"); got != want {
				t.Errorf("%s: recorded %q, want %q; response: %s", c.request, got, want, w.Body)
			}
		}
	})
}

func TestUnlistedRouteIsAuditedWithItsOutcome(t *testing.T) {
	s, spy := auditedServer(startTwoProjects(t))
	for want, handler := range map[string]http.HandlerFunc{
		"ok":                          func(http.ResponseWriter, *http.Request) {},
		"failed no_leader":            func(w http.ResponseWriter, _ *http.Request) { writeError(w, api.ErrNoLeader) },
		"interrupted outcome_unknown": func(w http.ResponseWriter, _ *http.Request) { writeError(w, api.ErrUnknown) },
		"interrupted": func(w http.ResponseWriter, r *http.Request) {
			s.sendStream(w, r, "data", "text/plain", func(w io.Writer) error {
				io.WriteString(w, "half")
				return fsm.ErrVolumeConflict
			})
		},
	} {
		func() {
			defer func() { recover() }() // a stream that fails aborts its handler
			requestAs(s.audited(route{pattern: "GET /v1/new", access: anyRole}, handler), "", "GET /v1/new")
		}()
		if got := spy.take(); !strings.HasPrefix(got, "dan [] GET /v1/new") || !strings.HasSuffix(got, ": "+want) {
			t.Errorf("recorded %q, want %s", got, want)
		}
	}
}

func TestExecIsRecordedWithoutArguments(t *testing.T) {
	s, spy := auditedServer(startTwoProjects(t))
	server := httptest.NewServer(s.routes())
	defer server.Close()
	c := api.NewClient(server.Listener.Addr().String(), nil)
	for _, command := range [][]string{{"psql", "hunter2"}, {"psql hunter2"}, {"psql=hunter2", "x"}} {
		request := api.ExecRequest{Service: "prod-db", Number: 2, Command: command, Env: []string{"PASSWORD=hunter2"}}
		if _, err := c.Exec(t.Context(), request, api.ExecStreams{Out: io.Discard, Err: io.Discard}); err != nil {
			t.Fatal(err)
		}
		if got := spy.take(); strings.Replace(got, "...", "", 1) != "dan [prod] exec prod-db/2 psql: ok" {
			t.Errorf("%q: recorded %q, want only the program", command, got)
		}
	}
	o := api.ExecRequest{Service: "prod-db", Command: []string{"psql"}, Own: true, Revision: 1}
	_, err := c.Exec(t.Context(), o, api.ExecStreams{Out: io.Discard, Err: io.Discard})
	if got, want := spy.take(), "dan [prod] run prod-db revision=1 psql: ok"; got != want {
		t.Errorf("recorded %q (%v), want %q", got, err, want)
	}
}

func TestScopedAuditBeginsWithTheCurrentProject(t *testing.T) {
	n := startTwoProjects(t)
	s, spy := auditedServer(n)
	var created uint64
	for _, c := range []fsm.Command{
		fsm.PutProject{Name: "again", Isolated: true}, fsm.RemoveProject{Name: "again"}, fsm.PutProject{Name: "again", Isolated: true},
	} {
		if _, err := n.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		created = n.View().Applied
	}
	for _, c := range []fsm.Command{
		fsm.PutProject{Name: "again", Isolated: true, Settings: fsm.ProjectSettings{CallAll: true}, Base: created},
		fsm.Grant{User: fsm.User{Name: "ci", Role: fsm.RoleAdmin, Key: "k2", Projects: "again"}},
	} {
		if _, err := n.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	s.identify = func(*http.Request) api.Identity {
		return api.Identity{Name: "ci", Role: fsm.RoleAdmin, Projects: "again"}
	}
	if requestAs(s.routes(), "", `GET /v1/audit?scope={"prod":0}`); len(spy.query.Scope) != 1 || spy.query.Scope["again"] != created {
		t.Errorf("scope = %v, want only project again from index %d", spy.query.Scope, created)
	}
	if w := requestAs(s.routes(), "", "GET /v1/audit?project=prod"); w.Code != http.StatusForbidden {
		t.Errorf("another project: %d %s, want it forbidden", w.Code, w.Body)
	}
}

// readsWithoutGet are the routes that change nothing despite their method. The last two only fill a node's cache.
var readsWithoutGet = []string{"POST /v1/plan", "POST /v1/check", "POST /v1/images/offer", "POST /v1/bundles/{digest}"}

type noMounts struct{}

func (noMounts) AllowedMounts(context.Context, bool) api.AllowedMounts { return nil }

func TestEveryRouteThatChangesSomethingIsAudited(t *testing.T) {
	wildcard := regexp.MustCompile(`\{\w+\}`)
	for _, route := range (&Server{}).routeTable() {
		if route.access.minRole == "" || !route.audit.isRead {
			continue
		}
		if !strings.HasPrefix(route.pattern, "GET ") && !slices.Contains(readsWithoutGet, route.pattern) {
			t.Errorf("%s is declared a read, want an action", route.pattern)
		}
		n := startTwoProjects(t)
		s, _ := auditedServer(n)
		s.backend.Mounts = noMounts{}
		before := n.View()
		request := strings.Replace(route.pattern, "projects/{name}", "projects/prod", 1)
		requestAs(s.routes(), "eve", wildcard.ReplaceAllString(request, "prod-db")+` {"name":"web","image":"web:1"}`)
		if n.View() != before {
			t.Errorf("%s is declared a read, but has proposed a command", route.pattern)
		}
	}
}

func TestLocksAndRehearsalsAreAuditedWithoutTheirRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, spy := auditedServer(startTwoProjects(t))
		const lock = " /v1/projects/staging/lock?id="
		for _, c := range []struct{ request, want string }{
			{postRehearsal + ` {"ttl":"2m"}`, "ci [staging] apply --rehearse staging/r: ok"},
			{postRehearsal + ` {"ttl":"2m"}`, ""},
			{postRehearsal + ` {"ttl":"1s"}`, "ci [staging] apply --rehearse staging/r: ok"},
			{"POST /v1/projects/prod/rehearsals/r {}", "ci [prod] apply --rehearse prod/r: refused forbidden"},
			{"POST" + lock + "a", "ci [staging] lock staging: ok"},
			{"POST" + lock + "a&renew=1", ""},
			{"POST" + lock + "b", ""},
			{"DELETE" + lock + "a&renew=1", "ci [staging] unlock staging: ok"},
		} {
			w := requestAs(s.routes(), "ci", c.request)
			if got := spy.take(); got != c.want {
				t.Errorf("%s: recorded %q, want %q; response: %s", c.request, got, c.want, w.Body)
			}
		}
	})
}
