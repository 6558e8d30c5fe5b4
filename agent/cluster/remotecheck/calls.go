package remotecheck

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
	"orch/proxy"
)

const (
	callsInterval = time.Second
	// callsTimeout bounds the reports of one pass.
	callsTimeout = 3 * time.Second
)

// CallReporter records in the state which ports of a service have callers on this node, so that an update can wait
// for its new containers to listen there.
type CallReporter struct {
	Self string
	View func() *fsm.State
	Now  func() int64 // cluster time, ms
	// CalledPorts is proxy.Proxy.CalledPorts.
	CalledPorts func() []proxy.ServicePort
	Propose     func(context.Context, fsm.Command) (any, error)
	Logger      *slog.Logger
}

// Run reports until ctx is done.
func (r CallReporter) Run(ctx context.Context) error {
	unreported := map[proxy.ServicePort]bool{}
	for backoff.Sleep(ctx, callsInterval) {
		for _, call := range r.CalledPorts() {
			unreported[call] = true
		}
		r.report(ctx, unreported)
	}
	return nil
}

// report leaves in calls only what has to be tried again.
func (r CallReporter) report(ctx context.Context, calls map[proxy.ServicePort]bool) {
	if r.View().AtLevel() < fsm.SafeDefaultsLevel {
		clear(calls)
		return
	}

	ctx, cancel := context.WithTimeout(ctx, callsTimeout)
	defer cancel()

	for call := range calls {
		sv, exists := r.View().Service(call.Service)
		port := cmp.Or(call.Port, sv.Spec.ContainerPort)
		if exists && sv.Spec.IsStablePort(port) && sv.NeedsCallReport(port, r.Now()) {
			if _, err := r.Propose(ctx, fsm.ReportCall{Node: r.Self, Service: sv.Name, Port: port}); err != nil {
				r.Logger.Debug("failed to report a called port", "service", sv.Name, "port", port, "reason", err)
				return
			}
		}
		delete(calls, call)
	}
}
