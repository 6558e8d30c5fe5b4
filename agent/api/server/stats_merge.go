package server

import (
	"cmp"
	"math"
	"time"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/fsm"
	"orch/fsm/appspec"
)

// sampleSum adds up what several nodes measured in the same period.
type sampleSum struct {
	nodes                   int
	traffic                 api.Traffic
	latency                 stats.Latencies
	usage                   stats.Usage
	peakMemory, memoryLimit float32
	restarts                uint64
	inFlight                float64
	lacksInFlight           bool // some samples were stored by a release that did not measure it
	// Every node counts all replicas, so these come from the one that saw the most of the period.
	replicas       *api.Replicas
	replicaSeconds uint16
}

// add takes the consecutive samples that one node has for the period.
func (t *sampleSum) add(samples ...stats.Sample) {
	var requests, failures uint64
	seconds := countedSeconds(samples)
	for _, s := range samples {
		share := float32(1)
		if seconds > 0 {
			share = float32(s.Seconds) / float32(seconds)
		}

		u := s.Usage
		t.usage = t.usage.Plus(stats.Usage{CPU: u.CPU * share, Memory: u.Memory * share, Disk: u.Disk * share})
		t.peakMemory, t.memoryLimit = max(t.peakMemory, s.PeakMemory), max(t.memoryLimit, s.MemoryLimit)
		t.latency.Add(s)
		requests += s.Requests()
		failures += uint64(s.Errors)
		t.restarts += uint64(s.Restarts)
		t.inFlight += float64(s.InFlightSeconds) / float64(max(1, seconds))
		if s.Requests() > 0 && !s.HasInFlight {
			t.lacksInFlight = true
		}
		if s.HasReplicas && s.Seconds > t.replicaSeconds {
			t.replicas = &api.Replicas{Healthy: int(s.Replicas.Healthy), Desired: int(s.Replicas.Desired)}
			t.replicaSeconds = s.Seconds
		}
	}

	if seconds == 0 {
		return
	}

	t.nodes++
	t.traffic.Requests += requests
	t.traffic.Errors += failures
	t.traffic.RequestRate += float64(requests) / float64(seconds)
	t.traffic.ErrorRate += float64(failures) / float64(seconds)
}

func countedSeconds(samples []stats.Sample) (seconds int64) {
	for _, s := range samples {
		seconds += int64(s.Seconds)
	}
	return seconds
}

func (t *sampleSum) figures(replicas *api.Replicas) api.Figures {
	f := api.Figures{Usage: usageOf(t.usage), Replicas: replicas, Restarts: t.restarts}
	if f.Usage != nil {
		f.Usage.PeakMemoryBytes, f.Usage.MemoryLimitBytes = uint64(t.peakMemory), uint64(t.memoryLimit)
	}
	if t.nodes > 0 {
		ms := func(q float64) float64 { return roundFigure(t.latency.Quantile(q).Seconds() * 1000) }
		f.Traffic = &api.Traffic{
			Requests: t.traffic.Requests, Errors: t.traffic.Errors,
			RequestRate: roundFigure(t.traffic.RequestRate), ErrorRate: roundFigure(t.traffic.ErrorRate),
			P50MS: ms(0.5), P95MS: ms(0.95), P99MS: ms(0.99),
		}
	}
	if t.nodes > 0 && !t.lacksInFlight {
		f.InFlight = new(roundFigure(t.inFlight))
	}
	return f
}

// roundFigure keeps meaningless digits out of the JSON.
func roundFigure(x float64) float64 { return math.Round(x*1e4) / 1e4 }

func usageOf(u stats.Usage) *api.Usage {
	if u == (stats.Usage{}) {
		return nil
	}
	return &api.Usage{CPU: roundFigure(float64(u.CPU)), MemoryBytes: uint64(u.Memory), DiskBytes: uint64(u.Disk)}
}

// dropTCPLatency leaves the TCP services in reports without percentiles. Their histograms only count connections, and
// those of 1.0.0 have the connections' lifetimes. A node leaves them out of its own sums.
func dropTCPLatency(v *fsm.State, q stats.Query, reports []stats.Report) {
	drop := func(samples []stats.Sample) {
		for i, s := range samples {
			samples[i] = s.WithoutLatency()
		}
	}

	for _, sv := range v.Services {
		if sv.Spec.Protocol != appspec.TCP {
			continue
		}

		for _, r := range reports {
			if s, ok := r.Services[sv.Name]; ok {
				r.Services[sv.Name] = s.WithoutLatency()
			}
			drop(r.Totals[sv.Name])
			if cmp.Or(q.Service, q.Services) == sv.Name {
				drop(r.Points)
			}
		}
	}
}

func sumPoint(i int, reports ...stats.Report) *sampleSum {
	sum := &sampleSum{}
	for _, r := range reports {
		if i < len(r.Points) {
			sum.add(r.Points[i])
		}
	}
	return sum
}

// historyDetail selects history points with or without the counts of replicas.
type historyDetail int

const (
	withoutReplicas historyDetail = iota
	withReplicas
)

func mergeHistory(q stats.Query, reports []stats.Report, detail historyDetail) []api.StatsPoint {
	points := make([]api.StatsPoint, q.Points)
	for i := range points {
		sum := sumPoint(i, reports...)
		points[i] = api.StatsPoint{At: time.Unix(q.From+int64(i)*q.Step, 0).UTC(), Nodes: sum.nodes, Figures: sum.figures(nil)}
		if detail == withReplicas {
			points[i].Replicas = sum.replicas
		}
	}
	return points
}

func mergeCurrent(v *fsm.State, reports []stats.Report) api.Stats {
	out := api.Stats{
		Cluster:  sumPoint(0, reports...).figures(&api.Replicas{}),
		Services: []api.ServiceStats{}, Nodes: []api.NodeStats{},
		Containers: make([]api.ContainerStats, len(v.Containers)),
	}
	for _, s := range api.Services(v, v.Stamp) {
		var sum sampleSum
		for _, r := range reports {
			sum.add(r.Services[s.Name])
		}
		out.Services = append(out.Services,
			api.ServiceStats{Name: s.Name, Figures: sum.figures(&api.Replicas{Healthy: s.Healthy, Desired: s.Desired})})
		out.Cluster.Replicas.Healthy += s.Healthy
		out.Cluster.Replicas.Desired += s.Desired
	}

	containers := map[stats.Container]*api.ContainerStats{}
	for i, c := range v.Containers {
		out.Containers[i] = api.ContainerStats{Service: c.Service, Number: c.Number, Node: c.Node}
		containers[stats.Container{Service: c.Service, Number: c.Number}] = &out.Containers[i]
	}

	byNode := map[string]stats.Report{}
	for _, r := range reports {
		byNode[r.Node] = r
	}

	for _, n := range v.Nodes {
		if n.Status != fsm.NodeLeft {
			r := byNode[n.ID]
			out.Nodes = append(out.Nodes, api.NodeStats{ID: n.ID, Figures: sumPoint(0, r).figures(nil), Capacity: usageOf(r.Capacity), Targets: addContainers(containers, r)})
		}
	}

	return out
}

// addContainers adds a node's report to the containers, and returns its request rate to each node.
func addContainers(containers map[stats.Container]*api.ContainerStats, r stats.Report) map[string]float64 {
	targets := map[string]float64{}
	for _, reported := range r.Containers {
		c := containers[reported.Container]
		if c == nil {
			continue
		}
		if c.Node == r.Node {
			c.Usage = usageOf(reported.Usage)
		}
		c.RecentRequests += reported.Requests
		if reported.Rate > 0 {
			c.RequestRate = roundFigure(c.RequestRate + reported.Rate)
			targets[c.Node] = roundFigure(targets[c.Node] + reported.Rate)
		}
	}
	return targets
}
