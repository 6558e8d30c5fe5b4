package auth

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/agent/cluster/pki"
)

// RegisterMetrics adds gauges for alerting on expiry, and returns a function that removes them.
// They are 0 until the node is in a cluster.
func (m *Manager) RegisterMetrics(r prometheus.Registerer) (remove func(), err error) {
	gauge := func(name, help string, read func(*pki.Credentials) time.Time) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "orch", Subsystem: "trust", Name: name, Help: help}, func() float64 {
			if c := m.live.Get(); c != nil {
				return float64(read(c).Unix())
			}
			return 0
		})
	}

	all := []prometheus.Collector{
		gauge("certificate_end_seconds", "Expiry of this node's certificate, in Unix time. It is renewed a month earlier.",
			func(c *pki.Credentials) time.Time { return c.Cert.NotAfter }),
		gauge("ca_end_seconds", "Expiry of the CA that signed this node's certificate, in Unix time.", func(c *pki.Credentials) time.Time {
			for _, ca := range c.CAs {
				if pki.Digest(ca) == c.Issuer() {
					return ca.NotAfter
				}
			}
			return time.Unix(0, 0)
		}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "orch", Subsystem: "trust", Name: "behind", Help: "1 while this node cannot update its keys.",
		}, func() float64 {
			if _, _, syncErr := m.SyncStatus(); syncErr != nil {
				return 1
			}
			return 0
		}),
	}

	remove = func() {
		for _, c := range all {
			r.Unregister(c)
		}
	}

	for _, c := range all {
		if err := r.Register(c); err != nil {
			remove()
			return nil, err
		}
	}

	return remove, nil
}
