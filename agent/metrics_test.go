package agent

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"orch/agent/api"
	"orch/fsm"
	"orch/scripts/testutil"
)

var describedRE = regexp.MustCompile(`fqName: "([^"]+)".*constLabels: \{(?:([a-z]+)=[^}]*)?\}, variableLabels: \{([^}]*)\}`)

// docs/metrics.md must list exactly the metrics of a node, with their labels.
func TestMetricsMatchTheDocs(t *testing.T) {
	page, err := os.ReadFile("../docs/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for line := range strings.Lines(string(page)) {
		if cells := strings.Split(line, "|"); len(cells) > 3 && strings.HasPrefix(cells[1], " `orch_") {
			want = append(want, strings.TrimSpace(strings.ReplaceAll(cells[1]+cells[2], "`", "")))
		}
	}
	slices.Sort(want)
	d := startNode(t, "n1", nextLoopback(), func(c *Config) { c.SnapshotTo = testutil.TempDir(t) })
	if _, err := d.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	d.waitFor("its metrics are those of docs/metrics.md", func(context.Context) error {
		if got := describeMetrics(d.metrics); !slices.Equal(got, want) {
			return fmt.Errorf("the node has\n%s\nthe page has\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		return nil
	})
}

// describeMetrics returns the metrics of a registry, each with its labels.
func describeMetrics(r *prometheus.Registry) (all []string) {
	c := make(chan *prometheus.Desc)
	go func() { defer close(c); r.Describe(c) }()
	for d := range c {
		m := describedRE.FindStringSubmatch(d.String())
		if m == nil {
			all = append(all, d.String())
			continue
		}
		labels := strings.ReplaceAll(m[2]+m[3], ",", ", ")
		all = append(all, strings.TrimSpace(m[1]+"  "+labels))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func TestStatusMetrics(t *testing.T) {
	v := stateWithBackup(fsm.BackupRecord{Key: "a", Standby: fsm.StandbyCopy{ID: 1, Node: "n2", At: 1000}})
	v.BackupRepository = &fsm.BackupRepository{} // it has no backup yet, which is not an age of 0
	v.Services = append(v.Services, fsm.Service{Name: "migrate", Spec: fsm.Spec{RunOnce: true}})
	status := api.Status{
		Services: []api.ServiceStatus{{Name: "db", Healthy: 1, Desired: 2}, {Name: "migrate", Desired: 1}},
		Impaired: []api.Impairment{{What: "node", Subject: "n2"}, {What: "disk"}, {What: "disk"}},
	}
	r, w := prometheus.NewRegistry(), httptest.NewRecorder()
	r.MustRegister(statusMetrics{func() api.Status { return status }, func() *fsm.State { return v }, func() int64 { return 91000 }})
	promhttp.HandlerFor(r, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	const want = `orch_backup_age_seconds{stage="copy",volume="a"} 90
orch_impaired{subject="",what="disk"} 1
orch_impaired{subject="n2",what="node"} 1
orch_service_containers_desired{service="db"} 2
orch_service_containers_healthy{service="db"} 1
`
	if got := regexp.MustCompile(`#.*\n`).ReplaceAllString(w.Body.String(), ""); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
