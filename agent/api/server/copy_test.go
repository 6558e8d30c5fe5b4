package server

import (
	"context"
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// idleCopier accepts every copy.
type idleCopier struct{ Copier }

func (idleCopier) CopyFrom(context.Context, api.FilesRequest, io.Writer) error { return nil }

func (idleCopier) CopyTo(context.Context, api.FilesRequest, io.Reader) (api.CopyResult, error) {
	return api.CopyResult{}, nil
}

func TestCopyHasTheRulesAndTheAuditLogOfExec(t *testing.T) {
	n := startTwoProjects(t)
	spec := appspec.Spec{Name: "staging-host", Image: "a:1", Project: "staging", Private: true,
		Mounts:    []appspec.Mount{{Source: "/srv", Target: "/srv"}},
		Separated: appspec.Separated{Services: map[string]string{"host": "staging-host"}}}
	if _, err := n.ProposeHere(t.Context(), fsm.PutService{Spec: spec.WithDefaults()}); err != nil {
		t.Fatal(err)
	}

	s, spy := auditedServer(n)
	s.backend.Copier = idleCopier{}
	h := s.routes()

	for _, c := range []struct{ who, method, service, query, want string }{
		{"", "GET", "prod-db", "", `dan [prod] cp prod-db/1 from="/a": ok`},
		{"", "GET", "prod-db", "&previous=1", `dan [prod] cp prod-db/1 previous from="/a": ok`},
		{"", "PUT", "prod-db", "&previous=1", "failed bad_request"},
		{"ci", "PUT", "staging-db", "", `ci [staging] cp staging-db/1 to="/a": ok`},
		{"ci", "GET", "prod-db", "", "refused forbidden"},
		{"ci", "GET", "staging-host", "", "refused forbidden"},
		{"ci", "PUT", "staging-host", "", "refused forbidden"},
		{"ann", "GET", "prod-db", "", "refused forbidden"},
	} {
		r := httptest.NewRequest(c.method, "/v1/services/"+c.service+"/files?number=1&node=n1&path=/a"+c.query, nil)
		r.Header.Set("Who", c.who)
		h.ServeHTTP(httptest.NewRecorder(), r)

		if got := spy.take(); !strings.HasSuffix(got, c.want) {
			t.Errorf("%s %s by %q: recorded %q, want %q", c.method, r.URL, c.who, got, c.want)
		}
	}
}
