package control

import "github.com/prometheus/client_golang/prometheus"

// metrics are updated only on the leader.
type metrics struct {
	leading prometheus.Gauge
	failed  prometheus.Counter
	probes  *prometheus.CounterVec
	actions *prometheus.CounterVec

	failingReplaced prometheus.Counter
}

func newMetrics(r prometheus.Registerer) *metrics {
	m := &metrics{
		leading: prometheus.NewGauge(prometheus.GaugeOpts{Name: "orch_control_leading",
			Help: "Whether this node is the leader (1) or not (0)."}),
		failed: prometheus.NewCounter(prometheus.CounterOpts{Name: "orch_control_terms_failed_total",
			Help: "Number of leadership terms that ended because a control loop failed."}),
		probes: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "orch_control_probes_total",
			Help: "Number of container health checks, by verdict."}, []string{"verdict"}),
		actions: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "orch_control_actions_total",
			Help: "Number of commands proposed by the leader's control loops, by outcome."}, []string{"command", "outcome"}),
		failingReplaced: prometheus.NewCounter(prometheus.CounterOpts{Name: "orch_control_failing_replaced_total",
			Help: "Number of containers replaced because they failed requests while passing their health check."}),
	}
	if r != nil {
		r.MustRegister(m.leading, m.failed, m.probes, m.actions, m.failingReplaced)
	}
	return m
}
