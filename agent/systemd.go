package agent

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/datadir"
	"orch/agent/host/handover"
	"orch/agent/host/systemd"
)

// notifyInterval is how often the status for systemd is checked.
const notifyInterval = time.Second

// readyTimeout is how long systemd waits for a node that finds no quorum. A script that starts one
// machine after another must get to the next.
const readyTimeout = 30 * time.Second

// systemdNotifier reports this node's state to systemd, and stores its public sockets there.
type systemdNotifier struct {
	cfg       Config
	identity  *datadir.IdentityStore
	ready     func() error
	successor *handover.Successor
	log       *slog.Logger

	mu     sync.Mutex
	opened []net.Listener // by listenPublic
}

// run sends systemd the readiness, status and watchdog notifications.
func (n *systemdNotifier) run(ctx context.Context) error {
	defer func() {
		if !n.successor.TookOver() { // after a handover the service keeps running
			systemd.Stopping()
		}
	}()

	client := api.NewClient(n.cfg.Socket, nil)
	defer client.Close()

	watchdog := systemd.WatchdogTimeout()
	tick := time.NewTicker(notifyInterval)
	defer tick.Stop()

	ready := false
	lastStatus := ""
	began := time.Now()

	lastPing := time.Now()
	for {
		now, status := time.Now(), "serving requests"
		err := n.ready()
		if err != nil {
			status = err.Error()
		}
		switch {
		case !ready && (err == nil || n.identity.ClusterID() == "" || now.Sub(began) >= readyTimeout):
			ready, lastStatus = true, status
			systemd.Ready(status)
			if n.cfg.Started != nil {
				n.cfg.Started()
			}
		case status != lastStatus:
			lastStatus = status
			systemd.Status(status)
		}

		if watchdog > 0 && now.Sub(lastPing) >= watchdog/4 && apiResponds(ctx, client, watchdog/4) {
			lastPing = now
			systemd.PingWatchdog()
		}

		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// stopTimeout is the TimeoutStopSec of orchd.service.
const stopTimeout = 15 * time.Second

// stopOnRequest stops the node when that is requested. If the machine is shutting down, it first stops the
// workers. Docker would signal them only after orchd has exited, when they can reach no other service.
func (n *Node) stopOnRequest(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-n.stopRequest.Done():
	}
	defer n.stop(context.Cause(n.stopRequest))

	limit := n.runner.WorkerStopLimit()
	if limit == 0 {
		return nil
	}

	shuttingDown, err := systemd.IsShuttingDown(ctx)
	if err != nil {
		n.log.Warn("leaving the workers running, because it is unknown whether the machine is shutting down",
			"reason", err)
	}
	if shuttingDown {
		systemd.ExtendTimeout(limit + stopTimeout)
		n.runner.StopWorkers(ctx)
	}
	return nil
}

// apiResponds reports whether this node's own API responds.
func apiResponds(ctx context.Context, c *api.Client, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return c.Healthy(ctx) == nil
}

// listenPublic opens a public port and stores it with systemd, so that clients that connect during
// a restart wait instead of being refused.
func (n *systemdNotifier) listenPublic(addr string) (net.Listener, error) {
	l, err := n.cfg.listenPublic(addr)
	if err != nil {
		return nil, err
	}
	if err := systemd.StoreSocket(l, n.cfg.Sockets); err != nil {
		n.log.Warn("failed to store the socket with systemd; the next restart will refuse connections", "addr", addr, "reason", err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.opened = append(n.opened, l)
	return l, nil
}

// publicListeners returns the listeners that listenPublic has opened.
func (n *systemdNotifier) publicListeners() []net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.opened)
}
