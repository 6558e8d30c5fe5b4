package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

func TestDashboardShowsTheTable(t *testing.T) {
	n, _ := startLeader(t)
	w := httptest.NewRecorder()
	DashboardHandler(n, n, nil).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	for _, want := range []string{"acts/1", "8000", "True", "Leader n1", "relaunch acts/1", "500 ms"} {
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("no %q in %s", want, w.Body)
		}
	}
}

// A reason can come from a container, so it must be escaped.
func TestDashboardEscapesContainerText(t *testing.T) {
	n, _ := startLeader(t)
	row, _ := n.View().Container("acts", 1)
	if _, err := n.ProposeHere(t.Context(), fsm.SetStatus{Row: row.Row(), Reason: "<script>alert(1)</script>"}); err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	DashboardHandler(n, n, nil).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	if body := w.Body.String(); strings.Contains(body, "<script") || !strings.Contains(body, "&lt;script&gt;") || strings.Contains(body, "http://") || strings.Contains(body, "https://") {
		t.Errorf("page = %s, want no script and no external resources", body)
	}
}

func TestStatusPageShowsFailingAndSlowServices(t *testing.T) {
	alert := &api.RequestAlert{Since: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC), Reason: "<why>", Advice: "look"}
	s := api.Status{Services: []api.ServiceStatus{{Name: "web", Failing: alert}, {Name: "api", Slow: alert},
		{Name: "db"}}}
	var page strings.Builder
	if err := dashboardTemplate.Execute(&page, map[string]any{"Node": "n1", "Status": s}); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{
		"web is failing since 2026-03-01 12:00 UTC: &lt;why&gt;; look": true,
		"api is slow since": true, "web is slow": false, "db is": false,
	} {
		if strings.Contains(page.String(), text) != want {
			t.Errorf("page contains %q = %v, want %v", text, !want, want)
		}
	}
}
