package membership

import "github.com/prometheus/client_golang/prometheus"

// registerMetrics registers a gauge for each status and returns a function that unregisters them.
func (l *List) registerMetrics() (remove func()) {
	r := l.cfg.Registry
	if r == nil {
		return func() {}
	}

	var all []prometheus.Collector
	for _, status := range []string{Alive, Suspect, Dead, Left} {
		c := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "orch", Subsystem: "gossip", Name: "members", Help: "Number of nodes by gossip status.",
			ConstLabels: prometheus.Labels{"status": status},
		}, func() float64 {
			n := 0
			for _, m := range l.Members() {
				if m.Status == status {
					n++
				}
			}
			return float64(n)
		})

		if err := r.Register(c); err != nil {
			l.log.Warn("failed to register metric", "name", "members", "reason", err)
			continue
		}
		all = append(all, c)
	}

	return func() {
		for _, c := range all {
			r.Unregister(c)
		}
	}
}
