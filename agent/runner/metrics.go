package runner

import (
	"fmt"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics holds the runner's Prometheus collectors.
type metrics struct {
	passes  prometheus.Counter
	actions *prometheus.CounterVec
	present atomic.Int64
	all     []prometheus.Collector
}

func newMetrics(r *Runner) *metrics {
	name := func(n, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "orch", Subsystem: "worker", Name: n, Help: help}
	}

	m := &metrics{
		passes: prometheus.NewCounter(prometheus.CounterOpts(name("passes_total",
			"Number of reconciliation passes over this node's containers."))),
		actions: prometheus.NewCounterVec(prometheus.CounterOpts(name("actions_total",
			"Number of container operations, by action and result.")), []string{"action", "result"}),
	}

	gauge := func(n, help string, read func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts(name(n, help)), read)
	}

	m.all = []prometheus.Collector{
		m.passes, m.actions,
		gauge("containers", "Number of containers on this node at the last pass, including exited ones.",
			func() float64 { return float64(m.present.Load()) }),
		gauge("engine_up", "Whether the container engine is responding (1) or not (0).", func() float64 {
			if reason, _ := r.Impaired(); reason != "" {
				return 0
			}
			return 1
		}),
	}

	return m
}

func (m *metrics) register(r prometheus.Registerer) error {
	if r == nil {
		return nil
	}
	for _, c := range m.all {
		if err := r.Register(c); err != nil {
			return fmt.Errorf("register runner metrics: %w", err)
		}
	}
	return nil
}

func (m *metrics) unregister(r prometheus.Registerer) {
	if r == nil {
		return
	}
	for _, c := range m.all {
		r.Unregister(c)
	}
}

func (m *metrics) recordPass(containers int) {
	m.passes.Inc()
	m.present.Store(int64(containers))
}

func (m *metrics) recordAction(v actionVerb, err error) {
	result := "done"
	if err != nil {
		result = "failed"
	}
	m.actions.WithLabelValues(string(v), result).Inc()
}
