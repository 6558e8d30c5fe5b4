package server

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"orch/agent/api"
)

// scopeEcho is a LogSearcher whose lines are the projects that it may read, or "all".
type scopeEcho struct{}

func (scopeEcho) SearchLogs(
	_ context.Context, _ api.LogSearch, projects []string, emit func(api.LogEntry) error,
) (errs error) {
	if projects == nil {
		projects = []string{"all"}
	}
	for _, project := range projects {
		errs = errors.Join(errs, emit(api.LogEntry{Line: project}))
	}
	return errs
}

func (s scopeEcho) SearchNodeLogs(ctx context.Context, q api.LogSearch, projects []string, emit func(api.LogEntry) error) error {
	return s.SearchLogs(ctx, q, projects, emit)
}

func TestLogSearchCarriesTheCallersScope(t *testing.T) {
	clientOf := func(caller api.Identity) *api.Client {
		s := newTestServer(startTwoProjects(t), WithIdentify(func(*http.Request) api.Identity { return caller }))
		s.backend.LogSearch = scopeEcho{}
		server := httptest.NewServer(s.routes())
		t.Cleanup(server.Close)
		return api.NewClient(server.Listener.Addr().String(), nil)
	}
	user, node := clientOf(stagingAdmin), clientOf(api.Identity{Node: "n2"})
	q := api.LogSearch{Sources: []string{"prod-db"}}
	var got []string
	collect := func(e api.LogEntry) error {
		got = append(got, e.Line)
		return nil
	}
	err := errors.Join(user.SearchLogs(t.Context(), q, collect),
		node.SearchNodeLogs(t.Context(), q, []string{"staging"}, collect), node.SearchNodeLogs(t.Context(), q, nil, collect))
	if want := []string{"staging", "staging", "all"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("scopes = %v, %v; want %v", got, err, want)
	}
	if err := user.SearchLogs(t.Context(), api.LogSearch{Project: "prod"}, collect); !errors.Is(err, api.ErrForbidden) {
		t.Errorf("search of another project: %v, want it forbidden", err)
	}
}

func TestLogsAreCompactOnlyOnRequest(t *testing.T) {
	node := func(*http.Request) api.Identity { return api.Identity{Node: "n2"} }
	s := newTestServer(startTwoProjects(t), WithIdentify(node))
	s.backend.LogSearch = scopeEcho{}

	for query, want := range map[string]string{
		"":           `{"line":"a"}` + "\n" + `{"line":"b"}` + "\n",
		"&compact=1": `=0 {"line":"a"}` + "\n+0 0 b\n",
	} {
		w := httptest.NewRecorder()
		s.searchNodeLogs(w, httptest.NewRequest(http.MethodGet, "/v1/node/logs?source=db&scope=a&scope=b"+query, nil))
		if got := w.Body.String(); got != want {
			t.Errorf("response to %q = %q, want %q", query, got, want)
		}
	}
}
