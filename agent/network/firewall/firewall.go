// Package firewall restricts the published ports of containers to the nodes of the cluster and the
// local host, and blocks containers from reaching addresses such as a cloud's metadata service. It
// owns one iptables chain (ip6tables for an IPv6 address), named after the cluster and the node,
// and the jumps to that chain. Redirect owns further chains, which make every port of a service
// address reachable, and isolate projects. TransparentDialer owns those that let a container see the
// addresses of its TCP clients.
//
// The rules of the chain are replaced atomically, so no packet ever sees a partial set. They are
// restored within one interval if another program flushes them. Like the containers, they outlive
// the daemon, until Remove is called. Run and Remove must not run concurrently.
//
// The package never changes other rules or chains, and does not affect other ports.
package firewall

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"time"
)

// Config configures the rules of one node.
type Config struct {
	Cluster string     // cluster ID; part of the chain's name
	Node    string     // node ID; part of the chain's name
	Address netip.Addr // this node's address, on which containers are published
	Ports   Ports      // default 8000-8999
	// PublicPorts lists the ports in the range that must stay public, such as those of the proxy.
	PublicPorts []uint16
	// Published returns further ports that must be public, because services publish them. It may be
	// nil.
	Published func() []uint16
	// Foreign returns the ports of containers that orch does not manage, which stay public. It may be nil.
	// A port is not opened while IsAssigned reports that one of our containers has it, or may be starting on it.
	Foreign    func() []uint16
	IsAssigned func(port uint16) bool
	// Containers returns the addresses of this node's containers on Bridge. A host on the same
	// network could route to them directly, bypassing the published port. It may be nil.
	Containers func() []netip.Addr
	// BlockedAddrs lists the addresses to which containers on Bridge cannot open TCP connections, except
	// for DNS.
	BlockedAddrs []netip.Addr
	// ServiceRange is the address range for service discovery. Only this host and its containers can
	// reach it.
	ServiceRange netip.Prefix
	// Bridge is the network interface of this host's containers. Traffic from it is allowed, as is
	// traffic from containers on other nodes. The default is docker0. The rules also cover the
	// interfaces whose names begin with it; see ProjectBridge.
	Bridge string
	// Isolates reports whether any project is isolated. It may be nil.
	Isolates func() bool
	// Interval is the time between full checks of the rules. The default is 2 s.
	Interval time.Duration
	Logger   *slog.Logger
}

const defaultBridge = "docker0"

var defaultPorts = Ports{8000, 8999}

// Ports is an inclusive port range.
type Ports struct{ First, Last uint16 }

func (p Ports) String() string { return fmt.Sprintf("%d-%d", p.First, p.Last) }

func (p Ports) contains(port uint16) bool { return p.First <= port && port <= p.Last }

const (
	// defaultInterval is how long a flush can leave the ports open. A check lists the filter table
	// at most once, which takes 2 ms on a host with a few dozen rules.
	defaultInterval = 2 * time.Second
	// hashLen is the number of hexadecimal digits of an ID's hash in the chain's name. Two clusters
	// on one host collide with a chance of one in 16 million, and a chain's name can have at most
	// 28 bytes.
	hashLen = 6
)

// State reports whether the ports are protected.
type State struct {
	Reason string    // why the ports are or may be unprotected; empty while they are protected
	Since  time.Time // when the failure began
}

// Firewall maintains the rules of one node.
type Firewall struct {
	cfg   Config
	chain string
	log   *slog.Logger

	// Results of the last check. While Run is active, only it uses them.
	applied     appliedChain
	early       *ownedChain
	lastListing listingCache
	loggedPeers []netip.Addr // the peers in the last log message

	checked     chan struct{} // closed after the first check
	markChecked func()

	mu      sync.Mutex
	state   State
	foreign []uint16 // see IsForeignPort
}

// appliedChain holds the rules that were last applied, and the form in which iptables lists them.
type appliedChain struct {
	rules  []string
	listed []string
}

// New validates the configuration. It does not change any rules.
func New(cfg Config) (*Firewall, error) {
	if cfg.Ports == (Ports{}) {
		cfg.Ports = defaultPorts
	}

	cfg.Bridge = cmp.Or(cfg.Bridge, defaultBridge)
	if cfg.Containers == nil {
		cfg.Containers = func() []netip.Addr { return nil }
	}
	if cfg.Published == nil {
		cfg.Published = func() []uint16 { return nil }
	}

	cfg.Interval = cmp.Or(cfg.Interval, defaultInterval)
	cfg.Address = cfg.Address.Unmap().WithZone("")
	switch {
	case cfg.Cluster == "" || cfg.Node == "":
		return nil, errors.New("firewall: a cluster ID and a node ID are required")
	case !cfg.Address.IsValid() || cfg.Address.IsUnspecified():
		return nil, fmt.Errorf("firewall: invalid address %q: specify the address that containers are published on", cfg.Address)
	case cfg.Ports.First == 0 || cfg.Ports.First > cfg.Ports.Last:
		return nil, fmt.Errorf("firewall: invalid port range %s: the first port must be between 1 and the last port", cfg.Ports)
	case cfg.Logger == nil:
		return nil, errors.New("firewall: a logger is required")
	}

	f := &Firewall{cfg: cfg, chain: chainPrefix + shortHash(cfg.Cluster) + "-" + shortHash(cfg.Node), log: cfg.Logger}
	f.early = f.newEarlyChain(f.family())
	f.checked = make(chan struct{})
	f.markChecked = sync.OnceFunc(func() { close(f.checked) })
	return f, nil
}

// Chain returns the name of the chain that f owns.
func (f *Firewall) Chain() string { return f.chain }

// State reports whether the rules are in effect. It is safe for concurrent use.
func (f *Firewall) State() State {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state
}

func shortHash(id string) string {
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(sum[:])[:hashLen]
}
