package backup

import (
	"strings"
	"testing"

	"orch/agent/api"
)

func TestClusterRestoreEndsWithWhatIsMissing(t *testing.T) {
	for want, report := range map[string]api.ClusterRestoreReport{
		"Not everything is back (cannot return: service web; still stopped: db).\n": {Lost: []string{"service web"}, Stopped: []string{"db"}},
		"Not everything is back (cannot return: project shop).\n":                   {Lost: []string{"project shop"}, Unchanged: true},
		"1. Point the DNS records.\n":                                               {},
	} {
		var out strings.Builder
		report.Next = []api.NextStep{{What: "Point the DNS records."}}
		if describeRestoreResult(&out, report, false); !strings.HasSuffix(out.String(), want) {
			t.Errorf("output = %q, want it to end with %q", out.String(), want)
		}
	}
}
