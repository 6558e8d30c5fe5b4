package api

import (
	"testing"

	"orch/fsm/appspec"
)

func attachToken(database, value string, edit ...func(*EnvRequest)) string {
	req := EnvRequest{Services: []string{"prod-db"}, Set: map[string]string{"TOKEN": value},
		Attachment: appspec.Attachment{Database: database, Driver: "node", RestoreHint: "orchctl restore {time}"}}
	for _, f := range edit {
		f(&req)
	}
	return postJSON("/v1/env", req)
}

func TestAttachmentIsListedUntilTheValueChanges(t *testing.T) {
	s := startEnvServer(t, startTwoProjects(t))
	s.want("", attachToken("shop", envValue, func(r *EnvRequest) { r.Dry = true }), `"changed":true`)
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
		s.want("", attachToken("shop", "url", func(r *EnvRequest) { r.Dry = true }), "status 409")
		s.want("ci", attachToken("shop", "url"), "status 404")
		if s.View() != before {
			t.Errorf("%s: a refused request has changed the state", where)
		}
		s.want("", attachToken("shop", "url", func(r *EnvRequest) { r.Replaces = []string{"x", envValue} }),
			"status 200")
		s.want("", attachToken("shop", "new url"), "status 200") // the file's value no longer counts
		s.wantToken("prod-db", "new url")
	}
}

func TestInvalidAttachmentsAreRefused(t *testing.T) {
	s := startEnvServer(t, startTwoProjects(t))
	s.want("", attachToken("shop\n", envValue), "status 4", "attachment.database")
	s.want("", attachToken("shop", envValue, func(r *EnvRequest) { r.Set["B"] = "" }), "status 400", "exactly one")
	s.want("", attachToken("shop", envValue, func(r *EnvRequest) { r.Set, r.Unset = nil, []string{"A"} }), "status 400")
	s.wantToken("prod-db", "")
}

func TestAttachmentOfAScopedUserIsUnconfirmed(t *testing.T) {
	s := startEnvServer(t, startTwoProjects(t))
	request := attachToken("shop", envValue, func(r *EnvRequest) {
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
