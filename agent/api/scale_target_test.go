package api

import (
	"strings"
	"testing"

	"orch/agent/api/specfile"
	"orch/fsm"
)

func TestRangeWithoutTargetIsNoted(t *testing.T) {
	n, client := startLeader(t)
	if _, err := n.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: n.View().Applied}); err != nil {
		t.Fatal(err)
	}

	for scale, want := range map[string]string{
		"{min: 2, max: 10}":                    "every 20 requests under /api/ in 2m",
		"{min: 2}":                             "{min: 2, max: 10, workers: N}",
		"{max: 5, count: all}":                 "every 20 requests in 2m",
		"{}":                                   "",
		"{max: 1}":                             "",
		"{min: 2, max: 2}":                     "",
		"{max: 5, workers: 4}":                 "",
		"{max: 5, cpu: 50}":                    "",
		"{max: 5, requests_per_container: 20}": "",
	} {
		specs, err := specfile.Parse("web.yaml", []byte("name: web\nimage: web\nprivate: true\nscale: "+scale))
		if err != nil {
			t.Fatal(err)
		}

		p, err := client.Plan(t.Context(), specs[0], ApplyOptions{})
		if err != nil {
			t.Fatal(err)
		}

		isNoted := strings.Contains(p.Note, "scale has no target")
		if isNoted != (want != "") || !strings.Contains(p.Note, want) {
			t.Errorf("note on %s = %q, want %q", scale, p.Note, want)
		}
	}
}
