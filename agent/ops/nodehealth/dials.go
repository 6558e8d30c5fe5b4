package nodehealth

import (
	"cmp"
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

// Requests and health checks show whether a node's containers can be reached, so nothing connects to a container
// until their dials have failed. They also fail to one that is starting, or whose backlog is full. But then a
// witness cannot connect either: the container's own node or, on that node, another.

const (
	dialReviewInterval = 5 * time.Second
	// A container is examined after minFailedDials in a row, over minDialOutage.
	minFailedDials = 3
	minDialOutage  = 6 * time.Second
	// maxDialGap ends a series of failures. The container may have worked in between.
	maxDialGap = time.Minute
	// In each round of an examination the witness must connect, and this node fail to. redialTimeout allows for
	// several retransmissions, so packet loss does not do that.
	examinationRounds = 3
	redialTimeout     = 4 * time.Second
	// dialMemory is how long a fault lasts without another failure. It outlasts the containers that failed, or
	// their replacements would return to the node at once.
	dialMemory = 5 * time.Minute
)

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
}

// Dial is Config.Dial, and records the result.
func (m *Monitor) Dial(ctx context.Context, d net.Dialer, network, addr string) (net.Conn, error) {
	conn, err := m.cfg.Dial(ctx, d, network, addr)
	if err == nil {
		m.dials.recordSuccess(addr)
	} else if mayBeNetworkFault(cmp.Or(context.Cause(ctx), err)) { // the proxy's timeout is a cause
		m.dials.recordFailure(addr)
	}
	return conn, err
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
	running := map[string]bool{m.cfg.Self: true}
	for _, n := range m.runningPeers() {
		running[n.ID] = true
	}

	rows := map[string]fsm.Container{} // by address
	for _, row := range v.Containers {
		if running[row.Node] && row.Observed == fsm.Running {
			rows[m.cfg.RowAddr(v, row)] = row
		}
	}

	m.dials.forget(rows, running)

	var examinations sync.WaitGroup
	for _, s := range m.dials.suspects() {
		row, runs := rows[s.addr]
		if !runs { // it has failed since the rows were read
			continue
		}

		examinations.Go(func() {
			if s.isCertain {
				m.isOutOfReach(ctx, s.addr) // a success ends the fault
				return
			}
			m.dials.recordVerdict(s.addr, row.Node, m.isReachableOnlyByWitness(ctx, s.addr, row))
		})
	}
	examinations.Wait()
}

func (m *Monitor) isReachableOnlyByWitness(ctx context.Context, addr string, row fsm.Container) bool {
	for range examinationRounds {
		if !m.witnessConnects(ctx, row) || !m.isOutOfReach(ctx, addr) {
			return false
		}
	}
	return true
}

func (m *Monitor) witnessConnects(ctx context.Context, row fsm.Container) bool {
	witness := row.Node
	if witness == m.cfg.Self {
		peers := m.runningPeers()
		if len(peers) == 0 {
			return false
		}
		witness = peers[0].ID
	}

	ctx, cancel := context.WithTimeout(ctx, dialReviewInterval)
	defer cancel()
	return m.cfg.ConnectsFrom(ctx, witness, row)
}

// isOutOfReach dials once. Only a success is recorded, so that a fault does not keep itself alive.
func (m *Monitor) isOutOfReach(ctx context.Context, addr string) bool {
	conn, err := m.cfg.Dial(ctx, net.Dialer{Timeout: redialTimeout}, "tcp", addr)
	if err != nil {
		return mayBeNetworkFault(err)
	}

	conn.Close()
	m.dials.recordSuccess(addr)
	return false
}

// forget drops the failures that are old, or that a stopped container or node explains.
func (h *dialHistory) forget(rows map[string]fsm.Container, running map[string]bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for _, host := range h.hosts {
		maps.DeleteFunc(host.addrs, func(addr string, failing *failingAddr) bool {
			_, runs := rows[addr]
			hasEnded := host.fault.peer == "" && time.Since(failing.last) >= maxDialGap
			return !runs || hasEnded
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

// suspect is an address to examine, or to try again if its host's fault is certain.
type suspect struct {
	addr      string
	isCertain bool
}

// suspects returns at most one address of each host.
func (h *dialHistory) suspects() (suspects []suspect) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for _, host := range h.hosts {
		isCertain := host.fault.peer != ""

		for addr, failing := range host.addrs {
			hasLasted := failing.count >= minFailedDials && failing.last.Sub(failing.first) >= minDialOutage
			if hasLasted || isCertain {
				suspects = append(suspects, suspect{addr, isCertain})
				break
			}
		}
	}
	return suspects
}

// recordVerdict takes the result of an examination. Without a fault, the failures are counted afresh.
func (h *dialHistory) recordVerdict(addr, node string, isFault bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	host := h.hosts[hostOf(addr)]
	if host == nil || host.addrs[addr] == nil {
		return // a dial has succeeded meanwhile
	}

	if isFault {
		host.fault = peerFault{api.FaultContainers, node, host.addrs[addr].first}
		return
	}
	delete(host.addrs, addr)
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
