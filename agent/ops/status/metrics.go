package status

import (
	"github.com/prometheus/client_golang/prometheus"

	"orch/agent/api"
	"orch/fsm"
)

var (
	healthyDesc = prometheus.NewDesc("orch_service_containers_healthy",
		"Number of a service's containers that pass their health check on a live node.", []string{"service"}, nil)
	desiredDesc = prometheus.NewDesc("orch_service_containers_desired",
		"Number of containers that a service should have.", []string{"service"}, nil)
	impairedDesc = prometheus.NewDesc("orch_impaired",
		"1 for each problem that 'orchctl status' shows on this node.", []string{"what", "subject"}, nil)
	backupAgeDesc = prometheus.NewDesc("orch_backup_age_seconds",
		"Age of a volume's last standby copy, backup or successful verification.", []string{"volume", "stage"}, nil)
)

// Metrics is a prometheus.Collector for the cluster's status. It does nothing between scrapes.
type Metrics struct {
	Self   string
	Status func() api.Status
	View   func() *fsm.State
	Now    func() int64 // cluster time in ms
}

// Describe implements prometheus.Collector.
func (m Metrics) Describe(c chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{healthyDesc, desiredDesc, impairedDesc, backupAgeDesc} {
		c <- d
	}
}

// Collect implements prometheus.Collector.
func (m Metrics) Collect(c chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		metric, err := prometheus.NewConstMetric(d, prometheus.GaugeValue, value, labels...)
		if err != nil {
			metric = prometheus.NewInvalidMetric(d, err)
		}
		c <- metric
	}

	status := m.Status()
	v := m.View()
	now := m.Now()
	for _, s := range status.Services {
		if sv, _ := v.Service(s.Name); sv.Spec.RunOnce { // it has no health check
			continue
		}
		gauge(healthyDesc, float64(s.Healthy), s.Name)
		gauge(desiredDesc, float64(s.Desired), s.Name)
	}

	seen := map[[2]string]bool{} // a duplicate would fail the whole scrape
	for _, i := range status.Impaired {
		isOfOtherNode := i.Node != "" && i.Node != m.Self && i.What != api.NetworkImpairment
		if isOfOtherNode { // that node exports it, and no label here would name it
			continue
		}

		if labels := [2]string{i.What, i.Subject}; !seen[labels] {
			seen[labels] = true
			gauge(impairedDesc, 1, labels[:]...)
		}
	}

	for _, key := range v.BackupKeys() {
		for _, stage := range v.BackupStages(key, now) {
			if stage.Last != 0 {
				gauge(backupAgeDesc, float64(max(0, now-stage.Last))/1000, key, stage.Name)
			}
		}
	}
}
