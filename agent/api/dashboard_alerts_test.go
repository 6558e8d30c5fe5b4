package api

import (
	"strings"
	"testing"
	"time"
)

func TestStatusPageShowsFailingAndSlowServices(t *testing.T) {
	alert := &RequestAlert{Since: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC), Reason: "<why>", Advice: "look"}
	s := Status{Services: []ServiceStatus{{Name: "web", Failing: alert}, {Name: "api", Slow: alert}, {Name: "db"}}}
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
