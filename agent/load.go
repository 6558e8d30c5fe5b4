package agent

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"orch/agent/engine"
	"orch/agent/worker"
	"orch/fsm"
	"orch/proxy"
)

const (
	// inFlightSampleInterval is how often the requests in flight are counted: a short one is seen by
	// some of the looks, and as many short ones as that are worth.
	inFlightSampleInterval = 100 * time.Millisecond
	// cpuSampleInterval is how often an engine is asked what its containers have used of the processors.
	cpuSampleInterval = time.Second
	// cpuSampleTimeout bounds one such question.
	cpuSampleTimeout = 5 * time.Second
)

// loadSampler measures what goes on in services that are scaled by it, and has the proxy report it.
type loadSampler struct {
	self        string
	clusterID   func() string
	views       *Views
	proxy       *proxy.Proxy
	predecessor *Predecessor
	engine      interface {
		Used(ctx context.Context, id string) (time.Duration, error)
	}
	log *slog.Logger
}

// sampleInFlight adds up for how long requests are in flight.
func (l *loadSampler) sampleInFlight(ctx context.Context) error {
	return l.sampleWhileNeeded(ctx, inFlightSampleInterval, func(s fsm.Scale) bool { return s.InFlight > 0 }, func(services map[string]bool, span time.Duration) {
		_, rows := l.predecessor.MergeLoads(0, l.proxy.InFlight())
		sum := map[string]int{}
		for _, r := range rows {
			if services[r.Service] {
				sum[r.Service] += r.InFlight
			}
		}
		for service, n := range sum {
			l.proxy.AddLoad(service, uint64(time.Duration(n)*span/time.Millisecond), 0)
		}
	})
}

// sampleCPU adds up what containers of this node use of its processors.
func (l *loadSampler) sampleCPU(ctx context.Context) error {
	used := map[string]time.Duration{} // by the name of a container
	failing := false
	return l.sampleWhileNeeded(ctx, cpuSampleInterval, func(s fsm.Scale) bool { return s.CPU > 0 }, func(services map[string]bool, _ time.Duration) {
		now := map[string]time.Duration{}
		var errs error
		for _, row := range l.views.Committed().RowsOn(l.self) {
			if !services[row.Service] || row.Observed != fsm.Running {
				continue
			}
			name := worker.Name(l.clusterID(), row)
			limited, cancel := context.WithTimeout(ctx, cpuSampleTimeout)
			sum, err := l.engine.Used(limited, name)
			cancel()
			if err != nil {
				if !errors.Is(err, engine.ErrNotFound) { // it has just ended
					errs = errors.Join(errs, err)
				}
				continue
			}
			now[name] = sum
			if before, known := used[name]; known && sum > before {
				l.proxy.AddLoad(row.Service, 0, uint64((sum-before)/time.Millisecond))
				now[name] = before + (sum - before).Truncate(time.Millisecond)
			}
		}
		used = now
		switch {
		case ctx.Err() != nil:
		case errs != nil && !failing:
			l.log.Warn("what containers use of the processors is not known, and services are not scaled by it", "reason", errs)
		case errs == nil && failing:
			l.log.Info("what containers use of the processors is known again")
		}
		failing = errs != nil
	})
}

// sampleWhileNeeded calls f at each interval while there are services whose scale wants it, and sleeps
// while there are none. span is the time since the last call, 0 after a sleep.
func (l *loadSampler) sampleWhileNeeded(ctx context.Context, interval time.Duration, wants func(fsm.Scale) bool, f func(services map[string]bool, span time.Duration)) error {
	changed, end := l.views.Store.Subscribe()
	defer end()
	var last time.Time
	for {
		services := map[string]bool{}
		for _, sv := range l.views.Committed().Services {
			if wants(sv.Spec.Scale) {
				services[sv.Name] = true
			}
		}
		if len(services) == 0 {
			last = time.Time{}
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
			}
			continue
		}
		now, span := time.Now(), time.Duration(0)
		if !last.IsZero() {
			span = now.Sub(last)
		}
		last = now
		f(services, span)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(interval):
		}
	}
}
