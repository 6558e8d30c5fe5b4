package agent

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/systemd"
)

// readyTimeout is how long the service manager waits for a node that finds no quorum: who
// starts one machine after the other must come to the next.
const readyTimeout = 30 * time.Second

// systemdNotifier is what the service manager hears of this node, and keeps for it.
type systemdNotifier struct {
	cfg       Config
	identity  *IdentityStore
	ready     func() error
	successor *Successor
	log       *slog.Logger

	mu     sync.Mutex
	opened []net.Listener // by open
}

// run tells the service manager when this node has started, how it is, and that it does
// not hang.
func (m *systemdNotifier) run(ctx context.Context) error {
	defer func() {
		if !m.successor.TookOver() { // then the service goes on
			systemd.Stopping()
		}
	}()
	client := api.NewClient(m.cfg.Socket, nil)
	defer client.Close()
	watchdog := systemd.Watch()
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	ready, lastStatus, began, alive := false, "", time.Now(), time.Now()
	for {
		now, status := time.Now(), "takes requests"
		err := m.ready()
		if err != nil {
			status = err.Error()
		}
		switch {
		case !ready && (err == nil || m.identity.ClusterID() == "" || now.Sub(began) >= readyTimeout):
			ready, lastStatus = true, status
			systemd.Ready(status)
			if m.cfg.Started != nil {
				m.cfg.Started()
			}
		case status != lastStatus:
			lastStatus = status
			systemd.Status(status)
		}
		if watchdog > 0 && now.Sub(alive) >= watchdog/4 && apiResponds(ctx, client, watchdog/4) {
			alive = now
			systemd.Alive()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// apiResponds says whether this node's own API does.
func apiResponds(ctx context.Context, c *api.Client, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return c.Healthy(ctx) == nil
}

// listenPublic opens a public port that the service manager holds from then on: whoever connects
// while this node is restarted waits for it.
func (m *systemdNotifier) listenPublic(addr string) (net.Listener, error) {
	l, err := listenPublic(m.cfg.Sockets, addr)
	if err != nil {
		return nil, err
	}
	if err := systemd.Keep(l, m.cfg.Sockets); err != nil {
		m.log.Warn("the next restart will be felt", "addr", addr, "reason", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.opened = append(m.opened, l)
	return l, nil
}

// publicListeners are the ports that open has opened.
func (m *systemdNotifier) publicListeners() []net.Listener {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.opened)
}
