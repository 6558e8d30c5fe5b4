package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

// An invalid request never reaches the backend, and a user cannot skip the safety check.
func TestChaosRequestsAreValidated(t *testing.T) {
	n, _ := startLeader(t)
	identify := func(*http.Request) api.Identity { return api.Identity{Name: "eve", Role: fsm.RoleAdmin} }
	h := newTestServer(n, WithIdentify(identify)).routes()
	for body, want := range map[string]string{
		`{"fault":"flood"}`:                                  "expected leader, crash or pause",
		`{"fault":"pause"}`:                                  "expected 1 to 60000",
		`{"fault":"pause","pause_ms":60001}`:                 "expected 1 to 60000",
		`{"fault":"crash","number":2}`:                       "expected a service",
		`{"fault":"crash","local":true}`:                     "reserved for requests between nodes",
		`{"fault":"crash","service":"acts","container":"a"}`: "unknown field",
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("POST", "/v1/chaos", strings.NewReader(body)))
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: %d %s; want %q", body, w.Code, w.Body, want)
		}
	}
}
