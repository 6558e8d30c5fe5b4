// Package discovery implements service discovery. It lets containers on this host reach services by
// name, as in http://users.orch or db:5432.
//
// Each service has its own address on this node, from a block of link-local addresses that only
// this host routes. The proxy serves the listeners on those addresses, and a DNS server on the
// block's first address resolves the names. Both accept only this host and its containers.
// The package also opens the listeners of published ports, which accept any client.
//
// The package makes no decisions about services. The cluster state says which exist and on which
// ports they listen.
package discovery

import (
	"cmp"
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
	// Separated overrides names for this service's containers. It maps a name that they look up,
	// such as db, to the service that it resolves to, such as shop-db.
	Separated map[string]string

	// OwnResolver gives its containers a DNS server on its address, as separated names do.
	OwnResolver bool
	// Replicas are the indexes of its replicas' addresses, on which the first of Ports is served.
	Replicas []int
}

// Config configures service discovery on one node.
type Config struct {
	Dir          string // data directory, which stores the block number
	Bridge       string // bridge interface of this host's containers; default docker0
	Public       string // address for public ports; empty means all addresses
	WildcardPort int    // port that the proxy already serves on all addresses, including these; 0 means none
	Services     func() []Service
	// Changed returns a channel that is signaled when the result of Services may have changed, and
	// a function that unsubscribes.
	Changed func() (<-chan struct{}, func())
	// Serve takes over a listener for a service. An empty service means the routes of all services.
	Serve func(ctx context.Context, l net.Listener, service string) error
	// ServeDNS serves DNS until ctx is done, using Find and Allows.
	ServeDNS func(ctx context.Context, packets net.PacketConn, stream net.Listener) error
	Logger   *slog.Logger

	// Published returns the published ports. It may be nil.
	Published func() []PublishedPort
	// ServePort takes over the listener of a published port that leads to an undeclared port.
	ServePort func(ctx context.Context, l net.Listener, service string, port int) error
	// PortFaultsChanged is called when PortFaults lists other ports. It may be nil.
	PortFaultsChanged func()
	// ServeRedirected takes over the listener at RedirectAddress. If it is nil, there is none.
	ServeRedirected func(ctx context.Context, l net.Listener) error
	// Redirects reports whether ports without a listener lead to RedirectAddress. It may be nil.
	Redirects func() bool
	// OnProjectNetwork reports whether an address is on another bridge of this node. It may be nil.
	OnProjectNetwork func(netip.Addr) bool
	// IsDeferred reports whether a port must stay free on the service addresses for now. It may be nil.
	IsDeferred func(port int) bool
}

// Discovery runs service discovery on one node.
type Discovery struct {
	cfg   Config
	block *addressBlock
	peers *localPeers

	mu     sync.Mutex
	faults map[string]string // why an address cannot be served, keyed by address
	since  time.Time

	portFaults map[int]PortFault
}

// Open acquires an address block for this node. If that fails, service discovery is disabled and
// State reports why.
func Open(cfg Config) *Discovery {
	cfg.Bridge = cmp.Or(cfg.Bridge, "docker0")
	d := &Discovery{cfg: cfg, peers: &localPeers{bridge: cfg.Bridge, onProjectNetwork: cfg.OnProjectNetwork}, faults: map[string]string{}}
	b, err := acquireBlock(cfg.Dir)
	if err != nil {
		d.setFault("", err)
		return d
	}
	if b.lost.IsValid() {
		cfg.Logger.Error("another process holds this node's service addresses; restart the node's containers, which still use them",
			"previous", b.lost, "current", b.prefix)
	}
	d.block, d.peers.block = b, b.prefix
	return d
}

// Run serves DNS and maintains the service listeners until ctx is done. It releases the address
// block as soon as held is done, so that the node's next process can acquire the block while this
// one still serves.
func (d *Discovery) Run(ctx, held context.Context) error {
	if d.block == nil {
		return d.runListeners(ctx) // published ports need no service addresses
	}
	defer context.AfterFunc(held, d.Close)()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return d.runDNS(ctx) })
	g.Go(func() error { return d.runListeners(ctx) })
	return g.Wait()
}

// Close releases the address block.
func (d *Discovery) Close() {
	if d != nil && d.block != nil {
		d.block.release()
	}
}

// Block returns the range of service addresses, or the zero Prefix if there is none.
func (d *Discovery) Block() netip.Prefix {
	if d == nil || d.block == nil {
		return netip.Prefix{}
	}
	return d.block.prefix
}

// Address returns the address of the service with the given number, or the zero Addr if it has
// none.
func (d *Discovery) Address(number int) netip.Addr {
	if !d.Block().IsValid() {
		return netip.Addr{}
	}
	return d.block.serviceAddr(number)
}

// DNSAddress returns the address of the DNS server, or the zero Addr if there is none.
func (d *Discovery) DNSAddress() netip.Addr {
	if !d.Block().IsValid() {
		return netip.Addr{}
	}
	return d.block.firstAddr()
}

// ProxyAddress returns the address at which containers reach the routes of all services, or "".
func (d *Discovery) ProxyAddress() string {
	if !d.Block().IsValid() {
		return ""
	}
	return net.JoinHostPort(d.block.firstAddr().String(), "80")
}

// redirectPort is the port of RedirectAddress. It is fixed, because firewall rules outlive a process.
const redirectPort = 7484

// RedirectAddress returns the address to which connections for the other ports of the service
// addresses are to be redirected, or the zero value if there is none.
func (d *Discovery) RedirectAddress() netip.AddrPort {
	if !d.Block().IsValid() {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(d.block.firstAddr(), redirectPort)
}

// State reports why names or their ports cannot be served, and since when. The reason is empty if
// all is well. See also PortFaults.
func (d *Discovery) State() (reason string, since time.Time) {
	if d == nil {
		return "", time.Time{}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for addr, fault := range d.faults { // reporting one fault is enough
		if addr != "" {
			fault = addr + ": " + fault
		}
		return fault, d.since
	}
	return "", time.Time{}
}

// setFault records that addr cannot be served, or clears the fault if err is nil.
func (d *Discovery) setFault(addr string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	previous, known := d.faults[addr]
	switch {
	case err == nil:
		delete(d.faults, addr)
	case !known || previous != err.Error():
		if len(d.faults) == 0 {
			d.since = time.Now()
		}
		d.faults[addr] = err.Error()
		d.cfg.Logger.Warn("failed to serve service discovery address; will retry", "addr", addr, "reason", err)
	}
}

// errNoBlock means that this host already runs as many nodes as there are blocks.
var errNoBlock = errors.New("all service address blocks are in use by other orchd processes on this host")

func wrapSetupError(err error) error {
	return fmt.Errorf("set up service addresses: %w; run orchd as root", err)
}
