// Package discovery implements service discovery. It lets containers on this host reach services by
// name, as in http://users.orch or db:5432.
//
// Each service has its own address on this node, from a block of link-local addresses that only
// this host routes. The proxy serves the listeners on those addresses, and a DNS server on the
// block's first address resolves the names. Both accept only this host and its containers.
//
// The package makes no decisions about services. The cluster state says which exist and on which
// ports they listen.
package discovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// Service is a service that can be discovered.
type Service struct {
	Name   string
	Number int   // index of its address in the block, starting at 1
	Ports  []int // ports to serve on that address
	Public int   // port to serve to external clients; 0 means none
	// Separated maps names to the services that they resolve to in this service's containers.
	Separated map[string]string
}

// Config configures service discovery on one node.
type Config struct {
	Folder   string // data directory, which stores the block number
	Bridge   string // bridge interface of this host's containers; default docker0
	Public   string // address for public ports; empty means all addresses
	Covered  int    // port that the proxy already serves on all addresses, including these; 0 means none
	Services func() []Service
	// Changed returns a channel that is signaled when the result of Services may have changed, and
	// a function that unsubscribes.
	Changed func() (<-chan struct{}, func())
	// Serve takes over a listener for a service. An empty service means the routes of all services.
	Serve func(ctx context.Context, l net.Listener, service string) error
	// Answer serves DNS until ctx is done, using Find and Allows.
	Answer func(ctx context.Context, packets net.PacketConn, stream net.Listener) error
	Logger *slog.Logger
}

// Discovery runs service discovery on one node.
type Discovery struct {
	cfg   Config
	block *addressBlock
	peers *localPeers

	mu     sync.Mutex
	faults map[string]string // why an address cannot be served, keyed by address
	since  time.Time
}

// Open acquires an address block for this node. If that fails, service discovery is disabled and
// State reports why.
func Open(cfg Config) *Discovery {
	if cfg.Bridge == "" {
		cfg.Bridge = "docker0"
	}
	n := &Discovery{cfg: cfg, peers: &localPeers{bridge: cfg.Bridge}, faults: map[string]string{}}
	b, err := acquireBlock(cfg.Folder)
	if err != nil {
		n.setFault("", err)
		return n
	}
	n.block = b
	return n
}

// Run serves DNS and maintains the service listeners until ctx is done. It releases the address
// block when held is done, so that the node's next process can acquire it while this one still
// serves.
func (dy *Discovery) Run(ctx, held context.Context) error {
	if dy.block == nil {
		return nil
	}
	defer context.AfterFunc(held, dy.Close)()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return dy.runDNS(ctx) })
	g.Go(func() error { return dy.runListeners(ctx) })
	return g.Wait()
}

// Close releases the address block.
func (dy *Discovery) Close() {
	if dy != nil && dy.block != nil {
		dy.block.release()
	}
}

// Block returns the range of service addresses, or the zero Prefix if there is none.
func (dy *Discovery) Block() netip.Prefix {
	if dy == nil || dy.block == nil {
		return netip.Prefix{}
	}
	return dy.block.prefix
}

// Address returns the address of the service with the given number, or the zero Addr if it has
// none.
func (dy *Discovery) Address(number int) netip.Addr {
	if !dy.Block().IsValid() {
		return netip.Addr{}
	}
	return dy.block.serviceAddr(number)
}

// DNSAddress returns the address of the DNS server, or the zero Addr if there is none.
func (dy *Discovery) DNSAddress() netip.Addr {
	if !dy.Block().IsValid() {
		return netip.Addr{}
	}
	return dy.block.firstAddr()
}

// ProxyAddress returns the address at which containers reach the routes of all services, or "".
func (dy *Discovery) ProxyAddress() string {
	if !dy.Block().IsValid() {
		return ""
	}
	return net.JoinHostPort(dy.block.firstAddr().String(), "80")
}

// State reports why names or ports cannot be served, and since when. The reason is empty if all is
// well.
func (dy *Discovery) State() (reason string, since time.Time) {
	if dy == nil {
		return "", time.Time{}
	}
	dy.mu.Lock()
	defer dy.mu.Unlock()
	for addr, fault := range dy.faults { // reporting one fault is enough
		if addr != "" {
			fault = addr + ": " + fault
		}
		return fault, dy.since
	}
	return "", time.Time{}
}

// setFault records that addr cannot be served, or clears the fault if err is nil.
func (dy *Discovery) setFault(addr string, err error) {
	dy.mu.Lock()
	defer dy.mu.Unlock()
	was, known := dy.faults[addr]
	switch {
	case err == nil:
		delete(dy.faults, addr)
	case !known || was != err.Error():
		if len(dy.faults) == 0 {
			dy.since = time.Now()
		}
		dy.faults[addr] = err.Error()
		dy.cfg.Logger.Warn("failed to serve service discovery address; will retry", "addr", addr, "reason", err)
	}
}

// errNoBlock means that this host already runs as many nodes as there are blocks.
var errNoBlock = errors.New("all service address blocks are in use by other orchd processes on this host")

func wrapSetupError(err error) error {
	return fmt.Errorf("set up service addresses: %w; run orchd as root", err)
}
