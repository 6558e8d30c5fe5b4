package stats

import (
	"slices"
	"time"
)

// minTimeoutLatency is the mean latency from which a container's failures of one second count as timeouts.
const minTimeoutLatency = 5 * time.Second

// ContainerOutcomes counts the requests of one container that failed or waited long, as in Responses.
type ContainerOutcomes struct {
	Failed    uint64 `json:"failed,omitempty"`
	Abandoned uint64 `json:"abandoned,omitempty"`
	LongPolls uint64 `json:"long_polls,omitempty"`
}

// Plus returns the sum of two counts.
func (c ContainerOutcomes) Plus(o ContainerOutcomes) ContainerOutcomes {
	return ContainerOutcomes{c.Failed + o.Failed, c.Abandoned + o.Abandoned, c.LongPolls + o.LongPolls}
}

// RecentOutcomes is what a node knows about the containers of a service within AlertWindow.
type RecentOutcomes struct {
	// Containers is by number. Number 0 has the requests that reached no container.
	Containers map[int]ContainerOutcomes `json:"containers,omitempty"`
	// Abandoned is the sum for all containers.
	Abandoned RecentProblems `json:"abandoned,omitzero"`
	// TimedOut is how many of the failures came after a long wait.
	TimedOut uint64 `json:"timed_out,omitempty"`
}

type timedOutcomes struct {
	second   int64
	number   int
	counts   ContainerOutcomes
	timedOut uint64
}

// RecentOutcomes returns a service's counts by container, leaving out the seconds before from.
func (r *Recorder) RecentOutcomes(service string, from int64) RecentOutcomes {
	r.mu.Lock()
	defer r.mu.Unlock()

	sum := RecentOutcomes{Containers: map[int]ContainerOutcomes{}}
	s := r.services[service]
	if s == nil {
		return sum
	}

	for _, o := range s.outcomes {
		if o.second >= max(from, r.end-windowSeconds) {
			sum.Containers[o.number] = sum.Containers[o.number].Plus(o.counts)
			sum.Abandoned.add(s.abandoned.second, uint32(o.counts.Abandoned))
			sum.TimedOut += o.timedOut
		}
	}
	return sum
}

// recordOutcomes must be called after the samples of the same second have been added.
func (r *Recorder) recordOutcomes(responses []Responses) {
	for _, s := range r.services {
		s.outcomes = slices.DeleteFunc(s.outcomes, func(o timedOutcomes) bool { return o.second < r.end-windowSeconds })
	}

	for _, c := range responses {
		failed := c.Errors - min(c.ExcusedErrors, c.Errors)
		counts := ContainerOutcomes{uint64(failed), uint64(c.Abandoned), uint64(c.LongPolls)}
		s := r.services[c.Service]
		if s == nil || counts == (ContainerOutcomes{}) {
			continue
		}

		outcomes := timedOutcomes{second: r.end - 1, number: c.Number, counts: counts}
		if time.Duration(c.FailedMillis)*time.Millisecond >= time.Duration(failed)*minTimeoutLatency {
			outcomes.timedOut = counts.Failed
		}

		if sample := s.seconds.sum(r.end-1, r.end); !sample.stopped() {
			s.outcomes = append(s.outcomes, outcomes)
		}
	}
}
