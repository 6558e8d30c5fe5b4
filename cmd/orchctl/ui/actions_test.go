package ui

import (
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

const restartWeb = `{"action":"restart","service":"web"}`

// confirmation previews an action, and returns the body that runs it.
func (c *testCluster) confirmation(request string) string {
	return `{"id":"` + call[preview](c, "POST /api/preview", request).ID + `"}`
}

func (c *testCluster) web() fsm.Service {
	sv, _ := c.View().Service("web")
	return sv
}

func TestActionsRunOnlyWhenConfirmed(t *testing.T) {
	withCluster(t, fsm.RoleAdmin, func(t *testing.T, c *testCluster) {
		for _, step := range []struct {
			request, command string
			done             func() bool
		}{
			{`{"action":"scale","service":"web","count":3}`, "scale web 3", func() bool { return c.web().Manual == 3 }},
			{`{"action":"scale","service":"web","count":0}`, "scale web auto", func() bool { return c.web().Manual == 0 }},
			{restartWeb, "restart web", func() bool { return c.web().Newest().By == "ann" }},
			{`{"action":"rollback","service":"web","revision":1}`, "rollback web --to 1", func() bool { return c.web().Spec.Image == "web:1" }},
			{`{"action":"run-job","service":"web","job":"report"}`, "job run web/report", func() bool { return c.web().Job("report").Request != "" }},
			{`{"action":"stop","service":"web"}`, "stop web", func() bool { return c.web().Stopped }},
			{`{"action":"start","service":"web"}`, "start web", func() bool { return !c.web().Stopped }},
			{`{"action":"drain","node":"n2"}`, "node drain n2", func() bool { return c.View().Nodes[1].Leaving() }},
			{`{"action":"undrain","node":"n2"}`, "node undrain n2", func() bool { return !c.View().Nodes[1].Leaving() }},
		} {
			c.watch(time.Second)
			p := call[preview](c, "POST /api/preview", step.request)
			if p.Command != "orchctl "+step.command || len(p.Effects) == 0 || step.done() {
				t.Fatalf("preview = %+v, want %q with effects, and no change yet", p, step.command)
			}
			if c.expect("200 OK", "POST /api/run", `{"id":"`+p.ID+`"}`); !step.done() {
				t.Fatalf("%s had no effect", step.command)
			}
			c.expect("has been used", "POST /api/run", `{"id":"`+p.ID+`"}`)
		}
	})
}

func TestPreviewsExplainOrRefuse(t *testing.T) {
	withCluster(t, fsm.RoleAdmin, func(t *testing.T, c *testCluster) {
		c.commit(fsm.PutService{Spec: specfile.Normalize(appspec.Spec{Name: "db", Image: "db:1", Scale: appspec.Scale{Min: 1, Max: 1},
			Volumes: []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeCluster}}})})
		c.commit(fsm.Place{Service: "db", Number: 1, Node: "n2", Port: 8000})
		c.watch(time.Second)
		for request, want := range map[string]string{
			`{"action":"drain","node":"n2"}`:                     "Volume data moves",
			`{"action":"drain","node":"n1"}`:                     `"warnings":[]`,
			`{"action":"drain","node":"n9"}`:                     "no_such_node",
			`{"action":"restart","service":"db"}`:                "Requests wait",
			`{"action":"rollback","service":"web","revision":1}`: `"from":"web:2","to":"web:1"`,
			`{"action":"rollback","service":"web","revision":9}`: "no earlier revision 9",
			`{"action":"rollback","service":"db"}`:               "no good revision that differs",
			`{"action":"scale","service":"web","count":11}`:      "allows 1 to 10",
			`{"action":"scale","service":"web"}`:                 "count is missing",
			`{"action":"stop","service":".."}`:                   "no_such_service",
			`{"action":"run-job","service":"web","job":"x"}`:     "has no job",
			`{"action":"backup","volume":"x"}`:                   "no_such_volume",
			`{"action":"delete","service":"web"}`:                "invalid action",
		} {
			c.expect(want, "POST /api/preview", request)
		}
	})
}

func TestRolesLimitActions(t *testing.T) {
	withCluster(t, fsm.RoleRead, func(t *testing.T, c *testCluster) {
		c.expect(`"actions":[]`, "GET /api/snapshot", "")
		c.expect("requires deploy", "POST /api/preview", restartWeb)
	})
	got := allowedActions(api.Overview{Role: fsm.RoleDeploy})
	if !slices.Contains(got, "scale") || slices.Contains(got, "drain") {
		t.Errorf("actions of deploy = %v, want scale and not drain", got)
	}
}

func TestActionIsSentAtMostOnce(t *testing.T) {
	for _, tc := range []struct {
		faults, response string
		restarts         uint64
	}{
		{"loses response", "outcome_unknown", 1}, {"hung", "200 OK", 1},
		{"dead,dead,hung", "nothing was changed", 0}, {"foreign,dead,dead", "another cluster", 0}, {"revoked", "access revoked", 0},
	} {
		withCluster(t, fsm.RoleDeploy, func(t *testing.T, c *testCluster) {
			confirmation := c.confirmation(restartWeb)
			c.setFaults(strings.Split(tc.faults, ",")...)
			c.expect(tc.response, "POST /api/run", confirmation)
			c.watch(5 * time.Second)
			if got := c.web().Newest().Number - 2; got != tc.restarts {
				t.Errorf("%s: %d restarts, want %d", tc.faults, got, tc.restarts)
			}
		})
	}
}

func TestDeployInvalidatesPreview(t *testing.T) {
	withCluster(t, fsm.RoleDeploy, func(t *testing.T, c *testCluster) {
		confirmation := c.confirmation(`{"action":"rollback","service":"web","revision":1}`)
		c.apply("web", 3)
		c.expect("now has revision 3", "POST /api/run", confirmation)
	})
}

func TestCommandNamesNodeInUse(t *testing.T) {
	withCluster(t, fsm.RoleDeploy, func(t *testing.T, c *testCluster) {
		c.server.cfg.Context, c.server.cfg.ByAddr = "prod", true
		c.setFaults("dead", "dead")
		c.watch(time.Second)
		c.expect("orchctl restart web --context prod --addr 127.0.0.3:1", "POST /api/preview", restartWeb)
	})
}

func TestShellJoinQuotes(t *testing.T) {
	if got, want := shellJoin([]string{"--addr", "/it's $HOME", "", "a\n"}), `--addr '/it'\''s $HOME' '' 'a`+"\n'"; got != want {
		t.Errorf("shellJoin = %q, want %q", got, want)
	}
}

func TestWrittenFilesStopActionsThatReplaceContainers(t *testing.T) {
	withCluster(t, fsm.RoleDeploy, func(t *testing.T, c *testCluster) {
		c.deployShop(1, 2)
		const variable = `","project":"shop","variable":"A","services":["cart"]}`
		const setVariable, unsetVariable = `{"action":"env-set` + variable, `{"action":"env-unset` + variable

		c.written.Store(&api.WrittenFiles{Unchecked: []string{"web on n2: the node is down"}})
		c.expect("would be lost in web on n2", "POST /api/preview", restartWeb)
		c.expect("200 OK", "POST /api/preview", restartWeb)

		c.written.Store(&api.WrittenFiles{Paths: []api.WrittenPath{
			{Number: 1, Path: "/app/media", Newest: "/app/media/a.png", Files: 1, Source: ".", Target: "/app"},
		}})
		c.expect("orchctl cp web/1:/app/media/. ./media", "POST /api/preview", restartWeb)
		c.expect("no service was changed", "POST /api/preview", setVariable)
		c.expect("200 OK", "POST /api/preview", unsetVariable) // it is not set, so nothing is replaced
		c.expect("200 OK", "POST /api/preview", `{"action":"rollback","service":"web","revision":1}`)
	})
}
