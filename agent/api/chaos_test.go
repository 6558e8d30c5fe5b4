package api

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"orch/fsm"
)

// What is wrong with an order is said before a node hears of it, and no person skips the question
// whether the cluster bears it.
func TestChaosRequestsAreValidated(t *testing.T) {
	n, _ := startLeader(t)
	identify := func(*http.Request) Identity { return Identity{Name: "eve", Role: fsm.RoleAdmin} }
	h := NewServer(n, slog.New(slog.DiscardHandler), WithIdentify(identify)).routes()
	for body, want := range map[string]string{
		`{"fault":"flood"}`:                                  "choose leader, crash or pause",
		`{"fault":"pause"}`:                                  "choose 1 to 60000",
		`{"fault":"pause","pause_ms":60001}`:                 "choose 1 to 60000",
		`{"fault":"crash","number":2}`:                       "name its service",
		`{"fault":"crash","local":true}`:                     "leave it out",
		`{"fault":"crash","service":"acts","container":"a"}`: "unknown field",
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("POST", "/v1/chaos", strings.NewReader(body)))
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: %d %s; want %q", body, w.Code, w.Body, want)
		}
	}
}
