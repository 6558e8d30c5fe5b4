package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

const envValue = "hunter2-zq81"

// readableKeys only marks a value as sealed, so that a response with a sealed value also shows it.
type readableKeys struct{ KeyManager }

func (readableKeys) Seal(s appspec.Spec) (appspec.Spec, error) {
	return s.MapSecrets(func(_, _, value string) (string, error) {
		return s.Name + "=" + strings.TrimPrefix(value, s.Name+"="), nil
	})
}

// envServer serves the users of auditedServer.
type envServer struct {
	*fakeNode
	t       *testing.T
	handler http.Handler
	audit   *auditSpy
}

func startEnvServer(t *testing.T, n *fakeNode, commands ...fsm.Command) envServer {
	for _, c := range commands {
		if _, err := n.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	server, spy := auditedServer(n)
	server.backend.Keys, server.backend.Unsealer = readableKeys{}, markingKeys{}
	return envServer{n, t, server.routes(), spy}
}

// want sends a request as a user of auditedServer, and checks the status and the body of the response.
func (s envServer) want(who, request string, parts ...string) string {
	s.t.Helper()
	w := requestAs(s.handler, who, request)
	got := fmt.Sprint("status ", w.Code, " ", w.Body)
	for _, part := range parts {
		if !strings.Contains(got, part) {
			s.t.Errorf("%s: %s, want %s", request, got, part)
		}
	}
	if strings.Contains(got, envValue) {
		s.t.Errorf("%s shows the value: %s", request, got)
	}
	return got
}

func (s envServer) spec(service string) appspec.Spec {
	sv, _ := s.View().Service(service)
	return sv.Spec
}

func (s envServer) wantToken(service, want string) {
	s.t.Helper()
	if got := strings.TrimPrefix(s.spec(service).EnvSet["TOKEN"].Value, service+"="); got != want {
		s.t.Errorf("TOKEN of %s = %q, want %q", service, got, want)
	}
}

func postJSON(path string, body any) string {
	text, _ := json.Marshal(body)
	return "POST " + path + " " + string(text)
}

func setToken(value string, services ...string) string {
	return postJSON("/v1/env", api.EnvRequest{Services: services, Set: map[string]string{"TOKEN": value}})
}

func TestNothingShowsTheValueOfAVariable(t *testing.T) {
	s := startEnvServer(t, startTwoProjects(t))
	s.want("", setToken(envValue, "prod-db", "prod-db"), `[{"service":"prod-db","revision":2,"changed":true}]`)
	s.want("", setToken(envValue, "prod-db"), `[{"service":"prod-db","revision":2,"changed":false}]`)
	s.wantToken("prod-db", envValue)
	s.want("ann", "GET /v1/env", `"name":"TOKEN","service":"prod-db","by":"dan"`)
	s.want("eve", "GET /v1/services/prod-db/revisions", `"env_set.TOKEN"`)
	s.want("eve", "GET /v1/projects/prod/deployments", `"command":"env"`)
	s.want("eve", "GET /v1/events", "variables changed")
	for _, path := range []string{"/v1/status", "/v1/overview", "/v1/ps", "/v1/services/prod-db/rollback?to=1"} {
		s.want("eve", "GET "+path, "status 200")
	}
	for _, path := range []string{"/v1/services/prod-db", "/v1/services/prod-db?revision=2"} {
		if got := s.want("eve", "GET "+path, "status 200"); strings.Contains(got, "TOKEN") {
			t.Errorf("%s = %s, want a spec without the variable", path, got)
		}
	}
	s.want("", `POST /v1/env {"services": ["prod-db"], "unset": ["TOKEN"]}`, `"revision":3,"changed":true`)
	s.want("eve", "GET /v1/services/prod-db/revisions", "(old value)")
	s.want("ann", "GET /v1/env", "status 200 []")
	if log := s.audit.take(); !strings.Contains(log, "dan [prod] env") || strings.Contains(log, envValue) {
		t.Errorf("audit log = %s, want dan's change in project prod, without the value", log)
	}
}

func TestApplyKeepsVariablesAndCannotSetThem(t *testing.T) {
	s := startEnvServer(t, startTwoProjects(t))
	s.want("", setToken(envValue, "prod-db"), "status 200")
	spec := s.spec("prod-db")
	spec.EnvSet, spec.Env = nil, map[string]string{"TOKEN": "file"}
	s.want("", postJSON("/v1/plan", spec), "'orchctl env set' overrides the file's TOKEN")
	s.want("", postJSON("/v1/services", spec), "status 200")
	s.wantToken("prod-db", envValue)
	s.want("", setToken(envValue, "prod-db"), `"in_file":["TOKEN"]`)

	spec.EnvSet = map[string]appspec.SetVariable{"TOKEN": {Value: "submitted"}}
	s.want("", postJSON("/v1/services", spec), "status 200")
	s.wantToken("prod-db", envValue)
	s.want("", postJSON("/v1/services", appspec.Spec{Name: "new", Image: "new", Private: true, EnvSet: spec.EnvSet}),
		"status 200")
	s.wantToken("new", "")

	// The container keeps the removal from finishing.
	s = startEnvServer(t, s.fakeNode, fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r", APIAddr: "a"}},
		fsm.Place{Service: "prod-db", Number: 1, Node: "n1", Port: 8000}, fsm.RemoveService{Name: "prod-db"})
	s.want("", setToken("other", "prod-db"), "status 404")
	s.want("", postJSON("/v1/services", spec), "status 200")
	s.wantToken("prod-db", envValue)
}

func TestScopedUserSetsOnlyWhatTheyCouldApply(t *testing.T) {
	mounting := appspec.Spec{Name: "staging-agent", Image: "agent", Project: "staging", Private: true,
		Mounts:    []appspec.Mount{{Source: "/srv", Target: "/srv"}},
		Separated: appspec.Separated{Services: map[string]string{"agent": "staging-agent"}}}.WithDefaults()
	s := startEnvServer(t, startTwoProjects(t), fsm.PutService{Spec: mounting})
	s.want("", setToken(envValue, "prod-db", "staging-agent"), "status 200")
	before := s.View()
	s.want("ci", setToken("other", "staging-db", "prod-db"), "status 404")
	s.want("ci", setToken("other", "staging-db", "staging-agent"), "status 403", "host path /srv")
	s.want("ci", `POST /v1/env {"services": ["staging-agent"], "unset": ["TOKEN"]}`, "status 403")
	forwarded := fsm.SetEnv{Services: []fsm.ServiceEnv{{Service: "staging-agent"}}, By: "ci"}
	if authorizeProposal(api.Identity{Node: "n2"}, before, forwarded) == nil || s.View() != before {
		t.Error("a refused request is allowed at the leader, or has changed the state")
	}
	s.want("ci", setToken(envValue, "staging-db"), "status 200")
	s.want("ci", `POST /v1/env {"services": ["staging-db"], "set": {"MORE": "1"}}`, "status 200")
	s.wantToken("staging-db", envValue)
	s.want("ci", setToken("staging-db=guessed", "staging-db"), "status 403", "is a sealed value")
	if got := s.want("ci", "GET /v1/env", "staging-db"); strings.Contains(got, "prod") {
		t.Errorf("list = %s, want nothing of project prod", got)
	}
}

func TestInvalidVariablesAreRefusedWithoutTheirValues(t *testing.T) {
	s := startEnvServer(t, startTwoProjects(t))
	before := s.View()
	for variables, want := range map[string]string{
		`"set": {}`:                             "expected services, and variables",
		`"set": {"": "VALUE"}`:                  "expected a name",
		`"set": {"TOKEN VALUE": ""}`:            `TOKEN…`,
		`"unset": ["TOKEN=VALUE"]`:              `TOKEN…`,
		`"set": {"A": "VALUE\u0000"}`:           "without NUL",
		`"set": {"ORCH_NODE": "VALUE"}`:         "set by orch",
		`"set": {"A": "VALUE"}, "unset": ["A"]`: "both set and unset",
	} {
		body := `{"services": ["prod-db"], ` + strings.ReplaceAll(variables, "VALUE", envValue) + "}"
		s.want("", "POST /v1/env "+body, "status 400", want)
	}
	s.want("", setToken(envValue, "prod-db", "none"), "status 404", "none")
	if s.View() != before {
		t.Error("the state has changed")
	}
}

func TestVariablesNeedLevel19(t *testing.T) {
	s := startEnvServer(t, &fakeNode{Store: fsm.NewStore(), isLeader: true}, fsm.InitCluster{ClusterID: "c", Level: 18},
		fsm.PutService{Spec: appspec.Spec{Name: "web", Image: "web"}.WithDefaults()})
	s.want("", setToken(envValue, "web"), "variables that are set by command", "orchctl upgrade")
	s.wantToken("web", "")
	s.want("", "GET /v1/env", "status 200 []")
}

func TestPreviewCannotBeGivenItsParentsDatabase(t *testing.T) {
	const url = "postgres://app:" + envValue + "@pg.example/shop"
	parent := appspec.Spec{Name: "web", Project: "shop", EnvSet: map[string]appspec.SetVariable{"TOKEN": {Value: url}}}
	preview := appspec.Spec{Name: "shop-a-web", Project: "shop-a", Image: "web", Private: true}.WithDefaults()
	v := &fsm.State{Level: fsm.NewestLevel,
		Services: []fsm.Service{{Name: preview.Name, Spec: preview}, {Name: parent.Name, Spec: parent}},
		Projects: []fsm.Project{{Name: "shop"}, {Name: "shop-a", Isolated: true, Preview: fsm.Preview{Parent: "shop"}}}}
	server, _ := auditedServer(startTwoProjects(t))
	server.backend.Unsealer, server.backend.State = markingKeys{}, fixedState{view: v}
	s := envServer{t: t, handler: server.routes()}
	s.want("", setToken(url, preview.Name), "TOKEN of service", "--preview-shared-database")
}

func attachToken(database, value string, edit ...func(*api.EnvRequest)) string {
	req := api.EnvRequest{Services: []string{"prod-db"}, Set: map[string]string{"TOKEN": value},
		Attachment: appspec.Attachment{Database: database, Driver: "node", RestoreHint: "orchctl restore {time}"}}
	for _, f := range edit {
		f(&req)
	}
	return postJSON("/v1/env", req)
}

func TestAttachmentIsListedUntilTheValueChanges(t *testing.T) {
	s := startEnvServer(t, startTwoProjects(t))
	s.want("", attachToken("shop", envValue, func(r *api.EnvRequest) { r.Dry = true }), `"changed":true`)
	s.want("ann", "GET /v1/env", "status 200 []")
	s.want("", setToken(envValue, "prod-db"), `"revision":2,"changed":true`)
	s.want("", attachToken("shop", envValue), `"revision":3,"changed":true`)
	s.want("", attachToken("shop", envValue), `"revision":3,"changed":false`)
	s.want("", setToken(envValue, "prod-db"), `"revision":3,"changed":false`)
	s.want("", attachToken("shop", "new password"), `"revision":4,"changed":true`)
	s.want("ann", "GET /v1/env",
		`"attachment":{"database":"shop","driver":"node","restore_hint":"orchctl restore {time}"}`)
	s.want("", attachToken("blog", "other"), "status 409", "another TOKEN than that of database blog")
	s.want("", setToken("other", "prod-db"), `"revision":5,"changed":true`)
	if got := s.spec("prod-db").EnvSet["TOKEN"].Attachment; got != (appspec.Attachment{}) {
		t.Errorf("attachment of another value = %+v, want none", got)
	}
}

func TestAttachmentReplacesOnlyTheValuesThatItNames(t *testing.T) {
	for _, where := range []string{"env", "secret_env", "env set"} {
		s := startEnvServer(t, startTwoProjects(t))
		spec, variables := s.spec("prod-db"), map[string]string{"TOKEN": envValue}
		request, remedy := setToken(envValue, "prod-db"), "orchctl env unset TOKEN --service prod-db -p prod"
		if where != "env set" {
			if spec.Env = variables; where == "secret_env" {
				spec.Env, spec.SecretEnv = nil, variables
			}
			request, remedy = postJSON("/v1/services", spec), "remove it from the service's file"
		}
		s.want("", request, "status 200")
		before := s.View()
		s.want("", attachToken("shop", "url"), "status 409", remedy)
		s.want("", attachToken("shop", "url", func(r *api.EnvRequest) { r.Dry = true }), "status 409")
		s.want("ci", attachToken("shop", "url"), "status 404")
		if s.View() != before {
			t.Errorf("%s: a refused request has changed the state", where)
		}
		s.want("", attachToken("shop", "url", func(r *api.EnvRequest) { r.Replaces = []string{"x", envValue} }),
			"status 200")
		s.want("", attachToken("shop", "new url"), "status 200") // the file's value no longer counts
		s.wantToken("prod-db", "new url")
	}
}

func TestInvalidAttachmentsAreRefused(t *testing.T) {
	s := startEnvServer(t, startTwoProjects(t))
	s.want("", attachToken("shop\n", envValue), "status 4", "attachment.database")
	s.want("", attachToken("shop", envValue, func(r *api.EnvRequest) { r.Set["B"] = "" }), "status 400", "exactly one")
	s.want("", attachToken("shop", envValue, func(r *api.EnvRequest) { r.Set, r.Unset = nil, []string{"A"} }),
		"status 400")
	s.wantToken("prod-db", "")
}

func TestAttachmentOfAScopedUserIsUnconfirmed(t *testing.T) {
	s := startEnvServer(t, startTwoProjects(t))
	request := attachToken("shop", envValue, func(r *api.EnvRequest) {
		r.Services, r.Attachment.ScopedBy = []string{"staging-db"}, "ann"
	})
	s.want("ci", request, "status 200")
	s.want("ann", "GET /v1/env?absent=1", `"scoped_by":"ci"`, `"unconfirmed":true`)
	s.want("ann", "GET /v1/env", `Z","project":"staging"`) // no attachment follows the time
	s.want("", request, `"changed":true`)
	if got := s.spec("staging-db").EnvSet["TOKEN"].Attachment.ScopedBy; got != "" {
		t.Errorf("scoped_by = %q after an admin has attached it, want none", got)
	}
}

func TestScopedUserReachesOnlyTheirOwnKeptVariables(t *testing.T) {
	s := startEnvServer(t, startTwoProjects(t))
	spec := s.spec("staging-db")
	s.want("", setToken(envValue, "prod-db", "staging-db"), "status 200")
	s.want("ci", `POST /v1/env {"services": ["staging-db"], "from": "prod-db"}`, "status 404")
	s.want("", `POST /v1/env {"services": ["staging-db"], "from": "prod-db"}`, "different projects")
	s = startEnvServer(t, s.fakeNode, fsm.RemoveService{Name: "prod-db"}, fsm.RemoveService{Name: "staging-db"})
	s.want("", "GET /v1/env", "status 200 []")
	for _, request := range []string{"GET /v1/env?absent=1", "GET /v1/projects"} {
		if got := s.want("ci", request, `"absent":`, "TOKEN"); strings.Contains(got, "prod") {
			t.Errorf("%s = %s, want nothing of project prod", request, got)
		}
	}
	const own = `POST /v1/projects/staging/env {"services": ["db"], `
	s.want("ci", `POST /v1/projects/prod/env {"services": ["db"], "unset": ["TOKEN"]}`, "status 403")
	s.want("ci", `POST /v1/projects/prod/env/rollback {}`, "status 403")
	s.want("ci", own+`"from": "prod-db"}`, "has no variables")
	s.want("ci", own+`"set": {"MORE": "staging-db=guessed"}}`, "is a sealed value")
	s.want("ci", own+`"set": {"MORE": "1"}}`, `"service":"staging-db"`, `"absent":true`)
	s.want("ci", postJSON("/v1/plan", spec), "has kept for it: MORE, TOKEN")

	forwarded := fsm.SetEnv{Services: []fsm.ServiceEnv{{Project: "prod", Service: "staging-db"}}, By: "ci"}
	if authorizeProposal(api.Identity{Node: "n2"}, s.View(), forwarded) == nil {
		t.Error("the leader allows a change of another project's kept variables")
	}
	if log := s.audit.take(); !strings.Contains(log, "ci [staging] env") {
		t.Errorf("audit log = %s, want the change in project staging", log)
	}
}

func TestLongListsOfVariablesAreRefusedBeforeTheyAreRead(t *testing.T) {
	s := startEnvServer(t, startTwoProjects(t))
	var names []string
	for i := range maxEnvNames + 1 {
		names = append(names, fmt.Sprint("not a name ", i))
	}
	one := []string{"none"}
	for _, req := range []api.EnvRequest{{Services: one, Unset: names}, {Services: names, Unset: one},
		{Services: one, Unset: one, Replaces: names}} {
		s.want("ci", postJSON("/v1/env", req), "status 413", "at most 1024 variables")
	}
}
