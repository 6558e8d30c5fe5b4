package server

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

func TestHTTPSPortRefusesJoinsAndRequestsWhileOff(t *testing.T) {
	n, _ := startLeader(t)
	admin := func(*http.Request) api.Identity { return api.Identity{Name: "eve", Role: fsm.RoleAdmin} }
	h := newTestServer(n, WithIdentify(admin)).routes()
	for route, want := range map[string]string{"POST /v1/admit": "cannot join", "GET /v1/ps": "api public on"} {
		method, path, _ := strings.Cut(route, " ")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(context.WithValue(t.Context(), publicKey{}, true), method, path, nil))
		if w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s = %d %s, want 403 with %q", route, w.Code, w.Body, want)
		}
	}
}
