package stats

import (
	"context"
	"maps"
	"sync"
	"time"

	"orch/agent/lib/backoff"
)

const (
	// maxServices limits the services that have figures.
	maxServices = 1000
	// maxSampleSeconds is the longest period that one sample may cover. After a longer stall, or a jump
	// of the clock, it is unknown when the requests were served.
	maxSampleSeconds = 30
	// recentSamples is how many samples the request rate of a container covers.
	recentSamples = 5
)

// Container identifies a container across its generations.
type Container struct {
	Service string `json:"service"`
	Number  int    `json:"number"`
}

// Responses counts what a container has served. Number is 0 for the proxy itself.
type Responses struct {
	Container
	Errors  uint32
	Latency Histogram
	Long    LongHistogram
	Slow    uint32
	// Abandoned counts the requests whose clients gave up after a long wait.
	Abandoned uint32
	// LongPolls counts the requests whose clients waited as long, and got a response that was no failure.
	LongPolls uint32
	// ExcusedErrors counts those of Errors that raise no alert.
	ExcusedErrors uint32
	// FailedMillis is the sum of the latencies of the other errors.
	FailedMillis uint32
}

// Reading is the input for one sample. The recorder does not modify its maps.
type Reading struct {
	// Responses are those since the previous reading.
	Responses []Responses
	// Services has every service. The history of any other is deleted.
	Services map[string]Replicas
	// TCP has the services that count connections instead of requests. The node's latency excludes them.
	TCP map[string]bool
	// Stale is set if the numbers of replicas may be out of date.
	Stale bool
	Resources
	// Restarts has those of this node's containers since the previous reading, by service.
	Restarts map[string]uint32
	// MemoryLimits has the limits of this node's containers, in bytes.
	MemoryLimits map[Container]float32
	// ErrorShares has the share of failed requests from which each service is failing.
	ErrorShares map[string]float64
	// InFlight has the requests that are in flight or queued at this moment, by service.
	InFlight map[string]int
}

// Report is one node's response to a Query.
type Report struct {
	Node string `json:"node"`
	// Points is empty if the node does not know the service.
	Points []Sample `json:"points"`
	// The rest is set for a query of the current figures.
	Services   map[string]Sample `json:"services,omitempty"`
	Containers []ContainerReport `json:"containers,omitempty"`
	Capacity   Usage             `json:"capacity,omitzero"`
	// Totals has the whole period of each service, and under "" that of the node. A period is split into
	// several samples, so that none overflows.
	Totals map[string][]Sample `json:"totals,omitempty"`
	// Damaged is set if a file with figures of the period could not be read completely.
	Damaged bool `json:"damaged,omitempty"`
}

// ContainerReport has the requests per second that a node sends to a container, and its usage if it
// runs there.
type ContainerReport struct {
	Container
	Rate  float64 `json:"rate,omitempty"`
	Usage Usage   `json:"usage,omitzero"`
	// Requests is how many the node has sent to it within AlertWindow.
	Requests uint64 `json:"requests,omitempty"`
}

// Recorder takes a sample every second, and responds to queries.
type Recorder struct {
	self string
	now  func() int64
	read func() Reading

	mu        sync.Mutex
	end       int64 // the second at which the last sample ended
	node      *series
	services  map[string]*series
	resources Resources
	recent    []recentResponses
	tcp       map[string]bool
}

type recentResponses struct {
	seconds uint16
	list    []Responses
}

// NewRecorder returns a recorder for a node. now returns the cluster time in ms. read must not
// block, and is never called concurrently.
func NewRecorder(self string, now func() int64, read func() Reading) *Recorder {
	end := now() / 1000
	return &Recorder{self: self, now: now, read: read, end: end, node: newSeries(end), services: map[string]*series{}}
}

// Run takes samples until ctx is done.
func (r *Recorder) Run(ctx context.Context) error {
	for {
		if !backoff.Sleep(ctx, time.Duration(1000-r.now()%1000)*time.Millisecond) {
			return nil
		}
		r.mu.Lock()
		r.sampleIfDue()
		r.mu.Unlock()
	}
}

func (r *Recorder) sampleIfDue() {
	now := r.now() / 1000
	elapsed := now - r.end
	switch {
	case elapsed < -maxSampleSeconds: // this node's clock was ahead until it heard from the leader
		r.end = now
		r.node = newSeries(now)
		r.services = map[string]*series{}
	case elapsed > maxSampleSeconds:
		r.resources = r.read().Resources
		r.end = now
		r.recent = nil
	case elapsed > 0:
		r.end = now
		r.record(r.read(), uint16(elapsed))
	}
}

func (r *Recorder) record(in Reading, seconds uint16) {
	r.resources, r.tcp = in.Resources, in.TCP
	r.recent = append(r.recent[max(0, len(r.recent)+1-recentSamples):], recentResponses{seconds, in.Responses})
	maps.DeleteFunc(r.services, func(name string, _ *series) bool { _, exists := in.Services[name]; return !exists })

	node, traffic := Sample{Seconds: seconds, HasReplicas: !in.Stale}, map[string]Sample{}
	if in.Machine != (Usage{}) {
		node.Usage, node.usageSeconds = in.Machine, seconds
	}

	for i := range in.Responses {
		c := &in.Responses[i]
		s, added := traffic[c.Service], Sample{Latency: &c.Latency, Errors: c.Errors, Slow: c.Slow}
		added.abandoned, added.excusedErrors = c.Abandoned, c.ExcusedErrors
		added.failedMillis = c.FailedMillis
		if c.Long != (LongHistogram{}) {
			added.Long = &c.Long
		}
		s.extend(added)
		if in.TCP[c.Service] {
			added = added.WithoutLatency()
		}
		node.extend(added)
		traffic[c.Service] = s
	}

	for c, u := range in.Containers {
		s := traffic[c.Service]
		s.addCounts(Sample{PeakMemory: u.Memory, MemoryLimit: in.MemoryLimits[c]})
		traffic[c.Service] = s
	}

	usage := in.byService()
	inFlight := 0
	for name, replicas := range in.Services {
		node.Replicas.Healthy += replicas.Healthy
		node.Replicas.Desired += replicas.Desired
		if r.services[name] == nil {
			if len(r.services) == maxServices {
				continue
			}
			r.services[name] = newSeries(r.end - 1)
		}

		s := traffic[name]
		s.Seconds = seconds
		s.Replicas = replicas
		s.HasReplicas = !in.Stale
		s.Restarts = in.Restarts[name]
		node.Restarts += s.Restarts
		s.setInFlight(in.InFlight[name])
		inFlight += in.InFlight[name]

		// Time without a container here counts as zero, or one that moves would count on both nodes.
		if u, runsHere := usage[name]; !runsHere || u != (Usage{}) {
			s.Usage, s.usageSeconds = u, seconds
		}

		r.services[name].trackOnsets(r.end-1, &s, in.ErrorShares[name])
		r.services[name].add(r.end-1, s)
	}

	node.setInFlight(inFlight)
	r.node.add(r.end-1, node)
	r.recordOutcomes(in.Responses)
	r.recordRequests(in.Responses)
}

// Report returns the figures that this node has in memory.
func (r *Recorder) Report(q Query) Report { return r.report(q, nil) }

// report also reads the files, unless they are nil.
func (r *Recorder) report(q Query, files *Files) Report {
	q.Points = max(0, min(q.Points, MaxPeriodPoints))
	if !q.Current && q.Step >= 60 {
		return r.historyReport(q, files)
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	r.sampleIfDue() // the timer is late on a busy machine
	out := Report{Node: r.self}
	switch {
	case q.Current:
		current := func(s *series, latest Usage) Sample {
			sum := s.seconds.sum(q.From, q.From+q.Step)
			sum.Usage = latest
			return sum
		}
		out.Points, out.Services = []Sample{current(r.node, r.resources.Machine)}, map[string]Sample{}
		out.Capacity, out.Containers = r.resources.Capacity, r.containerReports()

		usage := r.resources.byService()
		for name, s := range r.services {
			out.Services[name] = current(s, usage[name])
		}
	case q.Service == "":
		out.Points = r.node.fineSamples(q)
	case r.services[q.Service] != nil:
		out.Points = r.services[q.Service].fineSamples(q)
	}

	return out
}

func (r *Recorder) containerReports() (out []ContainerReport) {
	requests, seconds := map[Container]uint64{}, 0.0
	for c := range r.resources.Containers {
		requests[c] = 0
	}
	for _, sample := range r.recent {
		seconds += float64(sample.seconds)
		for _, c := range sample.list {
			requests[c.Container] += c.Latency.Count()
		}
	}

	inWindow := r.requestsInWindow()
	for c := range inWindow {
		if _, listed := requests[c]; !listed {
			requests[c] = 0
		}
	}

	for c, n := range requests {
		out = append(out, ContainerReport{c, float64(n) / max(1, seconds), r.resources.Containers[c], inWindow[c]})
	}
	return out
}
