package consensus

import "github.com/prometheus/client_golang/prometheus"

// nodeMetrics holds gauges that are read from the node on each scrape.
type nodeMetrics struct {
	registry   prometheus.Registerer
	collectors []prometheus.Collector
}

func newMetrics(n *Node) *nodeMetrics {
	m := &nodeMetrics{registry: n.cfg.Registry}
	if m.registry == nil {
		return m
	}

	gauge := func(name, help string, read func() float64) {
		c := prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "orch", Subsystem: "raft", Name: name, Help: help}, read)
		if err := m.registry.Register(c); err != nil {
			n.log.Warn("failed to register metric", "name", name, "reason", err)
			return
		}
		m.collectors = append(m.collectors, c)
	}

	flag := func(b bool) float64 {
		if b {
			return 1
		}
		return 0
	}

	gauge("term", "Latest Raft term that this node has seen.", func() float64 { return float64(n.raft.Load().CurrentTerm()) })
	gauge("commit_index", "Highest log index known to be committed.", func() float64 { return float64(n.raft.Load().CommitIndex()) })

	gauge("applied_index", "Highest log index passed to the state machine.", func() float64 {
		return float64(n.raft.Load().AppliedIndex())
	})

	gauge("leader", "1 if this node is the leader.", func() float64 { return flag(n.leading.Load()) })
	gauge("fenced", "1 if this node is fenced because its disk does not accept writes.", func() float64 { return flag(n.fence.isRaised()) })

	gauge("append_p999_seconds", "99.9th percentile of the duration of recent appends to raft.db.", func() float64 {
		return n.latency.p999().Seconds()
	})

	gauge("snapshots", "Number of snapshots in the data directory: normally two, or three while one is being written.", func() float64 {
		count, _ := snapshotUsage(n.cfg.Dir)
		return float64(count)
	})

	gauge("snapshot_bytes", "Total size of the snapshots in the data directory.", func() float64 {
		_, size := snapshotUsage(n.cfg.Dir)
		return float64(size)
	})

	gauge("db_bytes", "Size of raft.db. It shrinks only when it is compacted at startup.", func() float64 {
		return float64(n.Status().DBBytes)
	})

	return m
}

func (m *nodeMetrics) close() {
	for _, c := range m.collectors {
		m.registry.Unregister(c)
	}
}
