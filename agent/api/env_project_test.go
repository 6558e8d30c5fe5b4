package api

import (
	"fmt"
	"strings"
	"testing"

	"orch/fsm"
)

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
	if authorizeProposal(Identity{Node: "n2"}, s.View(), forwarded) == nil {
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
	for _, req := range []EnvRequest{{Services: one, Unset: names}, {Services: names, Unset: one},
		{Services: one, Unset: one, Replaces: names}} {
		s.want("ci", postJSON("/v1/env", req), "status 413", "at most 1024 variables")
	}
}
