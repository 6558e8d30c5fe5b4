package nodehealth

import (
	"context"
	"errors"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// Requests and health checks show whether a node's containers can be reached, so nothing connects just to find out.
// Connections also fail to a container that is starting, or whose backlog is full. Its own node cannot connect to
// such a container either, so it is asked, and connects at most once.

const (
	dialReviewInterval = 5 * time.Second
	// A container is unreachable after minFailedDials in a row, over minDialOutage. Packet loss does not do that.
	minFailedDials = 8
	minDialOutage  = 15 * time.Second
	// maxDialGap ends a series of failures. The container may have worked in between.
	maxDialGap = 30 * time.Second
	// dialMemory is how long a fault lasts without another failure. It outlasts the containers that failed, or
	// their replacements would return to the node at once.
	dialMemory = 5 * time.Minute
)

// DialFunc connects to a container, with the settings of a dialer.
type DialFunc = func(ctx context.Context, d net.Dialer, network, addr string) (net.Conn, error)

// dialHistory has the failures since the last connection to each host.
type dialHistory struct {
	hasFailures atomic.Bool // spares the other dials the lock

	mu    sync.Mutex
	hosts map[string]*failingHost
}

type failingHost struct {
	addrs map[string]*failingAddr
	last  time.Time
	fault peerFault // zero until it is certain
}

type failingAddr struct {
	count       int
	first, last time.Time
	// row is the container that its own node could connect to, at ownerConnected.
	row            fsm.Container
	ownerConnected time.Time
}

// ObserveDials returns a DialFunc that records the results of dial.
func (m *Monitor) ObserveDials(dial DialFunc) DialFunc {
	return func(ctx context.Context, d net.Dialer, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, d, network, addr)
		if err == nil {
			m.dials.recordSuccess(addr)
		} else if !errors.Is(ctx.Err(), context.Canceled) && mayBeNetworkFault(err) {
			m.dials.recordFailure(addr)
		}
		return conn, err
	}
}

// mayBeNetworkFault is false if this node lacks descriptors or ports. A firewall drops, refuses or denies.
func mayBeNetworkFault(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	switch errno {
	case syscall.ECONNREFUSED, syscall.EHOSTUNREACH, syscall.ENETUNREACH, syscall.EPERM, syscall.EACCES:
		return true
	}
	return isTimeout(err)
}

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr) // an invalid address matches no row
	return host
}

func (h *dialHistory) recordSuccess(addr string) {
	if !h.hasFailures.Load() {
		return
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	delete(h.hosts, hostOf(addr))
	h.hasFailures.Store(len(h.hosts) > 0)
}

func (h *dialHistory) recordFailure(addr string) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.hosts == nil {
		h.hosts = map[string]*failingHost{}
	}
	host := h.hosts[hostOf(addr)]
	if host == nil {
		host = &failingHost{addrs: map[string]*failingAddr{}}
		h.hosts[hostOf(addr)] = host
	}

	now := time.Now()
	failing := host.addrs[addr]
	if failing == nil {
		failing = &failingAddr{first: now}
		host.addrs[addr] = failing
	}

	failing.count++
	failing.last = now
	host.last = now
	h.hasFailures.Store(true)
}

// reviewDials decides which failures are the network's.
func (m *Monitor) reviewDials(ctx context.Context) {
	if !m.dials.hasFailures.Load() {
		return
	}

	v := m.cfg.View()
	running := map[string]bool{}
	rows := map[string]fsm.Container{} // by address
	for _, n := range m.runningPeers() {
		running[n.ID] = true
		for _, row := range v.RowsOn(n.ID) {
			if row.Observed == fsm.Running {
				rows[m.cfg.RowAddr(v, row)] = row
			}
		}
	}

	m.dials.forget(rows, running)

	var questions sync.WaitGroup
	for _, addr := range m.dials.review(rows) {
		questions.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, dialReviewInterval)
			defer cancel()

			if m.cfg.OwnerConnects(ctx, rows[addr]) {
				m.dials.recordOwnerConnected(addr, rows[addr])
			}
		})
	}
	questions.Wait()
}

// forget drops the failures that are old, or that a stopped container or node explains.
func (h *dialHistory) forget(rows map[string]fsm.Container, running map[string]bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for _, host := range h.hosts {
		maps.DeleteFunc(host.addrs, func(addr string, failing *failingAddr) bool {
			row, runs := rows[addr]
			wasReplaced := !failing.ownerConnected.IsZero() && !isSameContainer(row, failing.row)
			return !runs || wasReplaced || time.Since(failing.last) >= maxDialGap
		})
	}

	maps.DeleteFunc(h.hosts, func(_ string, host *failingHost) bool {
		if host.fault.peer == "" {
			return len(host.addrs) == 0
		}
		return !running[host.fault.peer] || time.Since(host.last) >= dialMemory
	})
	h.hasFailures.Store(len(h.hosts) > 0)
}

func isSameContainer(a, b fsm.Container) bool {
	return a.Created == b.Created && a.Generation == b.Generation
}

// review records the faults that are certain, and returns the addresses about which their nodes must be asked.
func (h *dialHistory) review(rows map[string]fsm.Container) (uncertain []string) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for _, host := range h.hosts {
		for addr, failing := range host.addrs {
			row, runs := rows[addr]
			hasLasted := failing.count >= minFailedDials && failing.last.Sub(failing.first) >= minDialOutage
			if !runs || !hasLasted || host.fault.peer != "" {
				continue
			}

			if failing.ownerConnected.IsZero() {
				uncertain = append(uncertain, addr)
			} else if failing.isConfirmed() {
				host.fault = peerFault{api.FaultContainers, row.Node, failing.first}
			}
		}
	}
	return uncertain
}

// isConfirmed reports whether dials kept failing after the owner connected: the port may only just have opened.
func (f *failingAddr) isConfirmed() bool { return f.last.Sub(f.ownerConnected) >= 2*time.Second }

func (h *dialHistory) recordOwnerConnected(addr string, row fsm.Container) {
	h.mu.Lock()
	defer h.mu.Unlock()

	host := h.hosts[hostOf(addr)]
	if host == nil || host.addrs[addr] == nil {
		return // a dial has succeeded meanwhile
	}

	host.addrs[addr].row = row
	host.addrs[addr].ownerConnected = time.Now()
}

func (h *dialHistory) faults() (faults []api.NodeFault) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for _, host := range h.hosts {
		if host.fault.peer != "" {
			faults = append(faults, host.fault.report())
		}
	}
	return faults
}
