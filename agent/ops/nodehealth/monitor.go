package nodehealth

import (
	"context"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

const (
	checkInterval = 10 * time.Second
	// minEngineOutage is longer than a restart of Docker usually takes.
	minEngineOutage = 15 * time.Second
)

// ForwardingFile has the kernel's net.ipv4.ip_forward.
const ForwardingFile = "/proc/sys/net/ipv4/ip_forward"

// Config is what a Monitor needs from its node.
type Config struct {
	Self string
	View func() *fsm.State
	// IsRunning reports whether gossip hears from a node. A node that is down is not half working.
	IsRunning func(node string) bool

	// DialPeer opens a TLS connection to the API of a node.
	DialPeer func(ctx context.Context, addr, node string) (net.Conn, error)
	// Dial connects to a container, with the settings of d.
	Dial func(ctx context.Context, d net.Dialer, network, addr string) (net.Conn, error)
	// RowAddr returns the address at which this node reaches a row.
	RowAddr func(*fsm.State, fsm.Container) string
	// ConnectsFrom reports whether another node can connect to a row.
	ConnectsFrom func(ctx context.Context, node string, row fsm.Container) bool

	// These return since when that has been so, or zero.
	EngineDown, StopFails, DockerRulesGone func() time.Time
	// NeedsForwarding reports whether the engine is known to depend on this kernel to forward packets.
	NeedsForwarding func(context.Context) bool
	ForwardingFile  string
}

// Monitor watches one node, and the way from it to the others.
type Monitor struct {
	cfg   Config
	links linkChecker
	dials dialHistory

	forwardingOffSince atomic.Pointer[time.Time]
}

// NewMonitor starts nothing.
func NewMonitor(cfg Config) *Monitor {
	return &Monitor{cfg: cfg, links: linkChecker{dial: cfg.DialPeer}}
}

// Run checks until ctx is done.
func (m *Monitor) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	loops.Go(func() { m.links.run(ctx, m.runningPeers) })
	loops.Go(func() {
		for backoff.Sleep(ctx, dialReviewInterval) {
			m.reviewDials(ctx)
		}
	})

	for backoff.Sleep(ctx, checkInterval) {
		m.checkForwarding(ctx)
	}

	loops.Wait()
	return nil
}

// Faults returns what is wrong now.
func (m *Monitor) Faults() (faults []api.NodeFault) {
	if since := m.cfg.EngineDown(); !since.IsZero() && time.Since(since) >= minEngineOutage {
		faults = append(faults, api.NodeFault{Kind: api.FaultEngine, For: time.Since(since)})
	} else if since := m.cfg.StopFails(); !since.IsZero() {
		faults = append(faults, api.NodeFault{Kind: api.FaultStops, For: time.Since(since)})
	}

	if since := m.cfg.DockerRulesGone(); !since.IsZero() {
		faults = append(faults, api.NodeFault{Kind: api.FaultDockerRules, For: time.Since(since)})
	}
	if since := m.forwardingOffSince.Load(); since != nil {
		faults = append(faults, api.NodeFault{Kind: api.FaultForwarding, For: time.Since(*since)})
	}

	return slices.Concat(faults, m.links.faults(), m.dials.faults())
}

func (m *Monitor) runningPeers() []fsm.Node {
	return slices.DeleteFunc(slices.Clone(m.cfg.View().Nodes), func(n fsm.Node) bool {
		return n.ID == m.cfg.Self || !isUp(n) || !m.cfg.IsRunning(n.ID)
	})
}

// checkForwarding asks the engine last, which is rarely needed. Docker turns forwarding on when it starts.
func (m *Monitor) checkForwarding(ctx context.Context) {
	value, _ := os.ReadFile(m.cfg.ForwardingFile) // only Linux has it
	if strings.TrimSpace(string(value)) != "0" {
		m.forwardingOffSince.Store(nil)
		return
	}

	if m.forwardingOffSince.Load() == nil && m.cfg.NeedsForwarding(ctx) {
		m.forwardingOffSince.Store(new(time.Now()))
	}
}

// isUp reports whether a node is expected to work.
func isUp(n fsm.Node) bool { return n.Status != fsm.NodeDead && n.Status != fsm.NodeLeft }
