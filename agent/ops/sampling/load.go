// Package sampling measures what this node's containers do, for autoscaling, for the comparison of
// versions in a rolling update, and for statistics.
package sampling

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"orch/agent/cluster"
	"orch/agent/host/handover"
	"orch/agent/lib/backoff"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
)

const (
	// inFlightSampleInterval is how often in-flight requests are counted. Most samples miss a short
	// request, but the sum is right on average.
	inFlightSampleInterval = 100 * time.Millisecond
	// cpuSampleInterval is how often the engine is queried for the containers' CPU time.
	cpuSampleInterval = time.Second
	// cpuSampleTimeout bounds one such query.
	cpuSampleTimeout = 5 * time.Second
)

// LoadSampler measures concurrency and CPU use for services that autoscale on them. The proxy
// reports the results.
type LoadSampler struct {
	Self        string
	ClusterID   func() string
	Views       *cluster.Views
	Proxy       *proxy.Proxy
	Predecessor *handover.Predecessor
	Engine      interface {
		CPUTime(ctx context.Context, id string) (time.Duration, error)
	}
	Logger *slog.Logger
}

// SampleInFlight adds up the time that requests are in flight. Queued requests count too, or a limit
// would hide the demand.
func (l *LoadSampler) SampleInFlight(ctx context.Context) error {
	wants := func(s appspec.Scale) bool { return s.InFlight > 0 || s.Workers > 0 }
	return l.sampleWhileNeeded(ctx, inFlightSampleInterval, wants, func(services scaledServices, span time.Duration) {
		_, earlier := l.Predecessor.MergeLoads(0, nil)
		ofPredecessor := sumByService(earlier)
		own := sumByService(l.Proxy.InFlight())

		for service, scale := range services {
			n := own[service] + ofPredecessor[service]
			if scale.Workers > 0 { // streams do not count, and little else stays with a predecessor
				n = max(0, own[service]-l.Proxy.Streams(service))
			}

			n += l.Proxy.Queued(service)
			l.Proxy.AddLoad(service, uint64(time.Duration(n)*span/time.Millisecond), 0)
		}
	})
}

func sumByService(rows []proxy.RowLoad) map[string]int {
	sum := map[string]int{}
	for _, r := range rows {
		sum[r.Service] += r.InFlight
	}
	return sum
}

// SampleCPU adds up the CPU time of this node's containers. It ignores a container until that has been healthy,
// or each start would ask for the next.
func (l *LoadSampler) SampleCPU(ctx context.Context) error {
	used := map[string]time.Duration{} // by container name
	failing := false
	return l.sampleWhileNeeded(ctx, cpuSampleInterval, func(s appspec.Scale) bool { return s.CPU > 0 }, func(services scaledServices, _ time.Duration) {
		current := map[string]time.Duration{}
		var errs error
		for _, row := range l.Views.Committed().RowsOn(l.Self) {
			_, scalesByCPU := services[row.Service]
			hasStarted := row.Observed == fsm.Running && (row.Status || row.WasHealthy)
			if !scalesByCPU || !hasStarted {
				continue
			}

			name := runner.Name(l.ClusterID(), row)
			timeoutCtx, cancel := context.WithTimeout(ctx, cpuSampleTimeout)
			sum, err := l.Engine.CPUTime(timeoutCtx, name)
			cancel()
			if err != nil {
				if !errors.Is(err, engine.ErrNotFound) { // it has just exited
					errs = errors.Join(errs, err)
				}
				continue
			}

			current[name] = sum
			if before, known := used[name]; known && sum > before {
				l.Proxy.AddLoad(row.Service, 0, uint64((sum-before)/time.Millisecond))
				current[name] = before + (sum - before).Truncate(time.Millisecond)
			}
		}

		used = current
		switch {
		case ctx.Err() != nil:
		case errs != nil && !failing:
			l.Logger.Warn("failed to read container CPU usage; autoscaling ignores it", "reason", errs)
		case errs == nil && failing:
			l.Logger.Info("container CPU usage is available again")
		}

		failing = errs != nil
	})
}

// scaledServices are the services that autoscale on one metric, by name.
type scaledServices map[string]appspec.Scale

// sampleWhileNeeded calls f at each interval while a service autoscales on this metric, and sleeps
// otherwise. span is the time since the last call, or 0 after a sleep.
func (l *LoadSampler) sampleWhileNeeded(ctx context.Context, interval time.Duration, wants func(appspec.Scale) bool, f func(services scaledServices, span time.Duration)) error {
	changed, unsubscribe := l.Views.Store.Subscribe()
	defer unsubscribe()

	var last time.Time
	for {
		services := scaledServices{}
		for _, sv := range l.Views.Committed().Services {
			if wants(sv.Spec.Scale) {
				services[sv.Name] = sv.Spec.Scale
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
		if !backoff.Sleep(ctx, interval) {
			return nil
		}
	}
}
