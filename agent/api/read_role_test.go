package api

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

// specWithValues puts a value wherever a spec takes free text.
func specWithValues(spec appspec.Spec, value string) appspec.Spec {
	list, pairs := []string{"run", value}, map[string]string{"KEY": value}
	spec.Command, spec.Entrypoint, spec.Before, spec.ExtraHosts, spec.Uncounted = list, list, list, list, list
	spec.Env, spec.Labels, spec.Headers, spec.Redirect, spec.Sysctls = pairs, pairs, pairs, pairs, pairs
	spec.Page, spec.User, spec.WorkingDir, spec.Hostname = value, value, value, value
	spec.Health.Command, spec.Health.Path, spec.Health.Host = list, "/?token="+value, value
	spec.Ready, spec.Rollout.Check = &appspec.Probe{Command: list}, &appspec.Probe{Command: list}
	spec.Jobs = map[string]appspec.Job{"report": {Schedule: "0 0 * * *", Command: list}}
	spec.Files = []appspec.File{{Target: "/etc/app", Content: value}}
	spec.Volumes = []appspec.Volume{spec.Volumes[0]}
	spec.Volumes[0].Backup = &appspec.Backup{Dump: list, Verify: list, RestoreHint: value}
	return spec
}

func TestRoleReadGetsNoValuesOfASpec(t *testing.T) {
	n := startTwoProjects(t)
	sv, _ := n.View().Service("staging-db")
	for _, version := range []string{"1", "2"} {
		spec := specWithValues(sv.Spec, "hunter"+version)
		spec.Image = "db:" + version
		if _, err := n.ProposeHere(t.Context(), fsm.PutService{Spec: spec}); err != nil {
			t.Fatal(err)
		}
	}
	var caller Identity
	identify := WithIdentify(func(*http.Request) Identity { return caller })
	server := newTestServer(n, identify)
	handler := server.routes()
	get := func(path string) string {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path+"?service=staging-db", nil))
		return w.Body.String()
	}
	const history = "/v1/services/staging-db/revisions"
	wildcard := regexp.MustCompile(`\{\w+\}`)
	for _, scope := range []fsm.UserScope{"", "staging"} {
		caller = Identity{Name: "ci", Role: fsm.RoleRead, Projects: scope}
		for _, route := range server.routeTable() {
			pattern := route.pattern
			path, isGet := strings.CutPrefix(wildcard.ReplaceAllString(pattern, "staging-db"), "GET ")
			if isGet && strings.Contains(get(path), "hunter") {
				t.Errorf("%s shows the role read a value: %s", pattern, get(path))
			}
		}
		for _, want := range []string{
			`{"key":"image","from":"db:1","to":"db:2"}`, `{"key":"labels.KEY","from":"(old value)","to":"(new value)"}`,
		} {
			if !strings.Contains(get(history), want) {
				t.Errorf("history = %s, want %s", get(history), want)
			}
		}
	}
	caller = Identity{Name: "dan", Role: fsm.RoleDeploy}
	for _, path := range []string{history, "/v1/services/staging-db"} {
		if !strings.Contains(get(path), "hunter2") {
			t.Errorf("%s = %s, want the values for the role deploy", path, get(path))
		}
	}
}
