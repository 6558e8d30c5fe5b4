package sampling

import (
	"context"
	"log/slog"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/engine"
	"orch/agent/stats"
	"orch/agent/worker"
	"orch/fsm"
	"orch/proxy"
)

// Stats records this node's figures.
type Stats struct {
	Recorder  *stats.Recorder
	Resources *stats.ResourceSampler
	Source    api.StatsSource
}

// StatsConfig is where the figures come from.
type StatsConfig struct {
	DataDir   string
	Member    *cluster.Member
	Proxy     *proxy.Proxy
	Worker    *worker.Worker
	OpenUsage func(ctx context.Context, id string) (engine.UsageReader, error)
	Logger    *slog.Logger
}

// NewStats starts nothing.
func NewStats(c StatsConfig) *Stats {
	m, self := c.Member, c.Member.Views.Self
	running := perView(m.Views.View, func(v *fsm.State) map[string]stats.Container {
		names := map[string]stats.Container{}
		for _, row := range v.RowsOn(self) {
			if row.Observed == fsm.Running {
				names[worker.Name(m.Identity.ClusterID(), row)] = stats.Container{Service: row.Service, Number: row.Number}
			}
		}
		return names
	})
	resources := &stats.ResourceSampler{Dir: c.DataDir, Running: running, Open: c.OpenUsage, Logger: c.Logger}
	responses, replicas := c.Proxy.ResponseReader(), perView(m.Views.View, countReplicas)
	tcp := perView(m.Views.View, tcpServices)
	recorder := stats.NewRecorder(self, m.Clock.Now, func() stats.Reading {
		in := stats.Reading{Services: replicas(), TCP: tcp(), Stale: m.Views.Leader() == "" || !c.Worker.Ready(), Resources: resources.Latest()}
		for _, r := range responses() {
			in.Responses = append(in.Responses, stats.Responses{
				Container: stats.Container{Service: r.Service, Number: r.Number}, Errors: r.Errors, Latency: r.Latency,
			})
		}
		return in
	})
	return &Stats{recorder, resources, api.StatsSource{Self: self, Now: m.Clock.Now, Local: recorder.Report, Peer: m.Peers.Client}}
}

func countReplicas(v *fsm.State) map[string]stats.Replicas {
	counts := map[string]stats.Replicas{}
	for _, s := range api.Services(v, v.Stamp) {
		if s.State != api.StateSleeping {
			counts[s.Name] = stats.Replicas{Healthy: int32(s.Healthy), Desired: int32(s.Desired)}
		}
	}
	return counts
}

func tcpServices(v *fsm.State) map[string]bool {
	tcp := map[string]bool{}
	for _, sv := range v.Services {
		tcp[sv.Name] = sv.Spec.Protocol == fsm.TCP
	}
	return tcp
}

// perView caches a result until the state changes. The function must not be called concurrently.
func perView[T any](view func() *fsm.State, compute func(*fsm.State) T) func() T {
	var seen *fsm.State
	var result T
	return func() T {
		if v := view(); v != seen {
			seen, result = v, compute(v)
		}
		return result
	}
}
