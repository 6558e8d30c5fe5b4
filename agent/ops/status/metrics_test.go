package status

import (
	"net/http/httptest"
	"regexp"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/fixture"
)

func TestStatusMetrics(t *testing.T) {
	v := fixture.StateWithBackup(fsm.BackupRecord{Key: "a", Standby: fsm.StandbyCopy{ID: 1, Node: "n2", At: 1000}})
	v.BackupRepository = &fsm.BackupRepository{} // it has no backup yet, which is not an age of 0
	v.Services = append(v.Services, fsm.Service{Name: "migrate", Spec: appspec.Spec{RunOnce: true}})
	status := api.Status{
		Services: []api.ServiceStatus{{Name: "db", Healthy: 1, Desired: 2}, {Name: "migrate", Desired: 1}},
		Impaired: []api.Impairment{{What: "node", Subject: "n2"}, {What: "disk"}, {What: "disk", Node: "n1"},
			{What: "engine", Node: "n2"}},
	}
	r, w := prometheus.NewRegistry(), httptest.NewRecorder()
	r.MustRegister(Metrics{
		Self:   "n1",
		Status: func() api.Status { return status },
		View:   func() *fsm.State { return v },
		Now:    func() int64 { return 91000 },
	})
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
