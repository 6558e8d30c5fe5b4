package stats

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/lib/backoff"
)

const (
	// The pause between two passes grows with the number of containers, which limits their cost.
	minResourcePause  = 2 * time.Second
	pausePerContainer = 30 * time.Millisecond
	// resourceTimeout bounds the queries to the engine in one pass.
	resourceTimeout = 10 * time.Second
	// maxUsageReads limits concurrent reads. A query to an older Docker Engine waits for a second.
	maxUsageReads = 16
)

// Resources are the latest measurements of a node. A zero Usage was not measured.
type Resources struct {
	Machine, Capacity Usage
	Containers        map[Container]Usage
}

func (r Resources) byService() map[string]Usage {
	sums := map[string]Usage{}
	for c, u := range r.Containers {
		sums[c.Service] = sums[c.Service].Plus(u)
	}
	return sums
}

type usageReader = func(context.Context) (cpu time.Duration, memory uint64, err error)

// ResourceSampler measures the machine and its containers. It is separate from the Recorder, so that
// a slow engine or disk does not delay the counting of requests.
type ResourceSampler struct {
	// Dir selects the file system to measure.
	Dir string
	// Running returns this node's running containers, by their names in the engine.
	Running func() map[string]Container
	Open    func(ctx context.Context, name string) (usageReader, error)
	Logger  *slog.Logger

	mu      sync.Mutex
	latest  Resources
	expires time.Time
}

// Latest returns the result of the last pass, or nothing if the next is overdue.
func (s *ResourceSampler) Latest() Resources {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().After(s.expires) {
		return Resources{}
	}
	return s.latest
}

// Run measures until ctx is done.
func (s *ResourceSampler) Run(ctx context.Context) error {
	machine := machineMeter{proc: "/proc", dir: s.Dir}
	var meters map[string]*containerMeter
	for {
		meters = s.measureContainers(ctx, meters)
		used, capacity, err := machine.measure()
		if err != nil {
			s.Logger.Debug("failed to measure the machine", "reason", err)
		}

		next := Resources{used, capacity, make(map[Container]Usage, len(meters))}
		for _, m := range meters {
			next.Containers[m.container] = m.usage
		}
		pause := max(minResourcePause, time.Duration(len(meters))*pausePerContainer)

		s.mu.Lock()
		s.latest, s.expires = next, time.Now().Add(pause+2*resourceTimeout)
		s.mu.Unlock()

		if !backoff.Sleep(ctx, pause) {
			return nil
		}
	}
}

type containerMeter struct {
	container Container
	read      usageReader
	at        time.Time
	cpu       time.Duration
	usage     Usage
}

func (s *ResourceSampler) measureContainers(ctx context.Context, previous map[string]*containerMeter) map[string]*containerMeter {
	ctx, cancel := context.WithTimeout(ctx, resourceTimeout)
	defer cancel()

	var reads errgroup.Group
	reads.SetLimit(maxUsageReads)

	meters := map[string]*containerMeter{}
	for name, c := range s.Running() {
		m := previous[name]
		if m == nil {
			m = &containerMeter{container: c}
		}
		meters[name] = m

		reads.Go(func() error {
			err := s.measureContainer(ctx, name, m)
			if err != nil {
				*m = containerMeter{container: c}
			}
			return err
		})
	}

	if err := reads.Wait(); err != nil { // usually it has just exited
		s.Logger.Debug("failed to measure a container", "reason", err)
	}

	return meters
}

// measureContainer has a result from its second call on, because CPU use is a difference.
func (s *ResourceSampler) measureContainer(ctx context.Context, name string, m *containerMeter) (err error) {
	if m.read == nil {
		if m.read, err = s.Open(ctx, name); err != nil {
			return err
		}
	}
	cpu, memory, err := m.read(ctx)
	if err != nil {
		return err
	}
	m.usage = Usage{}
	if !m.at.IsZero() && cpu >= m.cpu {
		m.usage = Usage{CPU: float32(cpu-m.cpu) / float32(time.Since(m.at)), Memory: float32(memory)}
	}
	m.at, m.cpu = time.Now(), cpu
	return nil
}
