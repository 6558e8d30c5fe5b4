package sampling

import (
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/agent/cluster"
	"orch/agent/cluster/datadir"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
)

// Stats records this node's figures.
type Stats struct {
	Recorder  *stats.Recorder
	Resources *stats.ResourceSampler
	Files     *stats.Files
	Memory    *MemoryChecker
	Disk      *DiskChecker
	Source    api.StatsSource
	view      func() *fsm.State
	proxy     *proxy.Proxy
}

// StatsConfig is where the figures come from.
type StatsConfig struct {
	DataDir   string
	VolumeDir string
	MaxSize   int64 // of the files, in bytes
	Member    *cluster.Member
	Proxy     *proxy.Proxy
	Runner    *runner.Runner
	OpenUsage func(ctx context.Context, id string) (engine.UsageReader, error)
	Logger    *slog.Logger

	AnonymousMemory func(ctx context.Context, id string) (uint64, error)
}

// NewStats starts nothing.
func NewStats(c StatsConfig) *Stats {
	m, self := c.Member, c.Member.Views.Self
	running := perView(m.Views.View, func(v *fsm.State) map[string]stats.Container {
		names := map[string]stats.Container{}
		for _, row := range v.RowsOn(self) {
			if row.Observed == fsm.Running {
				names[runner.Name(m.Identity.ClusterID(), row)] = stats.Container{Service: row.Service, Number: row.Number}
			}
		}
		return names
	})

	resources := &stats.ResourceSampler{Dir: c.DataDir, Running: running, Open: c.OpenUsage, Logger: c.Logger}
	responses, replicas := c.Proxy.ResponseReader(), perView(m.Views.View, countReplicas)
	tcp := perView(m.Views.View, tcpServices)
	shares := perView(m.Views.View, errorShares)
	limits := perView(m.Views.View, func(v *fsm.State) map[stats.Container]float32 { return memoryLimits(v, self) })
	isCurrent := func() bool { return m.Views.Leader() != "" && c.Runner.Ready() }
	restarts := restartCounter{self: self}
	recorder := stats.NewRecorder(self, m.Clock.Now, func() stats.Reading {
		in := stats.Reading{
			Services: replicas(), TCP: tcp(), Stale: !isCurrent(),
			Resources: resources.Latest(), MemoryLimits: limits(), ErrorShares: shares(),
		}
		in.InFlight = countInFlight(c.Proxy, m.Views.View())
		if !in.Stale { // a node that starts replays restarts that it has already counted
			in.Restarts = restarts.count(m.Views.View())
		}

		for _, r := range responses() {
			in.Responses = append(in.Responses, stats.Responses{
				Container: stats.Container{Service: r.Service, Number: r.Number},
				Errors:    r.Errors, Latency: r.Latency, Long: r.Long, Slow: r.Slow, LongPolls: r.LongPolls,
				Abandoned: r.Abandoned, ExcusedErrors: r.ExcusedErrors, FailedMillis: r.FailedMillis,
			})
		}

		return in
	})

	files := &stats.Files{
		Recorder: recorder, Dir: filepath.Join(c.DataDir, datadir.StatsDir), MaxSize: c.MaxSize, Logger: c.Logger,
		Services: func() (map[string]int64, bool) {
			current, added := isCurrent(), map[string]int64{}
			for _, sv := range m.Views.View().Services {
				added[sv.Name] = sv.Added
			}
			return added, current
		},
	}

	return &Stats{
		Recorder: recorder, Resources: resources, Files: files, view: m.Views.View, proxy: c.Proxy,
		Source: api.StatsSource{
			Self: self, Now: m.Clock.Now, Local: files.Report, Peer: m.Peers.Client, PeerDelay: m.Timings.PeerDelay,
			Clients: func(services []string) api.ClientCounts { return recentClients(c.Proxy, services) },
		},
		Memory: &MemoryChecker{
			Self: self, ClusterID: m.Identity.ClusterID, View: m.Views.View, Resources: resources.Latest,
			AnonymousMemory: c.AnonymousMemory, File: filepath.Join(files.Dir, "memory.json"),
		},
		Disk: &DiskChecker{
			Self: self, DataDir: c.DataDir, VolumeDir: c.VolumeDir, File: filepath.Join(files.Dir, "disks.json"),
		},
	}
}

// countInFlight counts as autoscaling does: with the queued requests, and for scale.workers without streams.
func countInFlight(p *proxy.Proxy, v *fsm.State) map[string]int {
	counts := sumByService(p.InFlight())
	for sv := range v.AwakeServices {
		if sv.Spec.Scale.Workers > 0 {
			counts[sv.Name] = max(0, counts[sv.Name]-p.Streams(sv.Name))
		}
		counts[sv.Name] += p.Queued(sv.Name)
	}
	return counts
}

// Measure returns this node's warnings, and its share of what decides whether a service is failing or slow.
func (s *Stats) Measure() api.Measurements {
	m := measureRequests(s.view(), s.Recorder, s.proxy.SinceLastSuccess(), time.UnixMilli(s.Source.Now()))
	m.Warnings = slices.Concat(s.Memory.Warnings(), s.Disk.Warnings())
	m.Queueing = s.proxy.QueueingTimes()
	return m
}

func measureRequests(
	v *fsm.State, r *stats.Recorder, sinceSuccess map[string]time.Duration, now time.Time,
) api.Measurements {
	m := api.Measurements{
		Requests:     map[string]stats.RecentRequests{},
		Unanswered:   map[string]stats.RecentProblems{},
		SinceRollout: map[string]stats.RecentCounts{},

		Outcomes:             map[string]stats.RecentOutcomes{},
		OutcomesSinceRollout: map[string]stats.RecentOutcomes{},
	}
	for _, sv := range v.Services {
		counts := r.RecentCounts(sv.Name, 0)
		age, everSucceeded := sinceSuccess[sv.Name]
		succeeded := everSucceeded && age < stats.AlertWindow
		if counts.Requests == 0 && !succeeded {
			continue
		}

		afterRollout := lastGoodRolloutEnd(sv)/1000 + 1
		m.Requests[sv.Name] = counts.RecentRequests
		m.SinceRollout[sv.Name] = r.RecentCounts(sv.Name, afterRollout)
		if outcomes := r.RecentOutcomes(sv.Name, 0); len(outcomes.Containers) > 0 {
			m.Outcomes[sv.Name] = outcomes
			m.OutcomesSinceRollout[sv.Name] = r.RecentOutcomes(sv.Name, afterRollout)
		}
		if succeeded {
			continue
		}

		if everSucceeded { // clients also give up the long polls of a service that works
			counts.Abandoned.Since = max(counts.Abandoned.Since, now.Add(-age).Unix())
		}
		m.Unanswered[sv.Name] = counts.Abandoned
	}

	return m
}

// lastGoodRolloutEnd returns milliseconds, or 0. A rollout with another outcome may have replaced no container.
func lastGoodRolloutEnd(sv fsm.Service) int64 {
	for _, r := range slices.Backward(sv.Revisions) {
		if r.Outcome == fsm.Good {
			return r.Ended
		}
	}
	return 0
}

func errorShares(v *fsm.State) map[string]float64 {
	shares := map[string]float64{}
	for _, sv := range v.Services {
		shares[sv.Name] = sv.Spec.Alert.ErrorShare()
	}
	return shares
}

func memoryLimits(v *fsm.State, node string) map[stats.Container]float32 {
	limits := map[stats.Container]float32{}
	for _, row := range v.RowsOn(node) {
		sv, _ := v.Service(row.Service)
		container := stats.Container{Service: row.Service, Number: row.Number}
		limits[container] = float32(memoryLimit(sv.SpecOf(row)))
	}
	return limits
}

// memoryLimit returns bytes, or 0 for appspec.Unlimited.
func memoryLimit(s appspec.Spec) int64 { return max(0, s.Resources.MemoryMiB) << 20 }

// restartCounter counts the restarts of a node's containers from one state to the next.
type restartCounter struct {
	self string
	seen *fsm.State
}

func (c *restartCounter) count(v *fsm.State) map[string]uint32 {
	before := c.seen
	c.seen = v
	if before == nil || before == v {
		return nil
	}
	restarts := map[string]uint32{}
	for _, row := range v.RowsOn(c.self) {
		was, _ := before.Container(row.Service, row.Number)
		if row.Restarts.At > was.Restarts.At {
			restarts[row.Service] += uint32(max(1, row.Restarts.Count-was.Restarts.Count))
		}
	}
	return restarts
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
		tcp[sv.Name] = sv.Spec.Protocol == appspec.TCP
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
