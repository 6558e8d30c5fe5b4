// Package inside lets the containers of this machine find services by name: http://users.orch,
// db:5432.
//
// Each service has an address of its own on this node, in a block of link-local addresses that
// only this machine routes, and doors there, which the proxy serves. The names are told by a DNS
// server at the first address of the block. Neither answers anybody but this machine and its
// containers.
//
// It decides nothing about services: what there is and where it listens is in the table.
package inside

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

// Service is one that can be found.
type Service struct {
	Name   string
	Number int   // of its address, from 1
	Ports  []int // at which it is found there
	Public int   // port at which everybody finds it; 0: none
	// Separated maps names to the services that they mean in this service's containers.
	Separated map[string]string
}

// Config of the names of one node.
type Config struct {
	Folder   string // remembers the block
	Bridge   string // the network that this machine's containers are in; default docker0
	Public   string // address of the public ports; empty is every one
	Covered  int    // port that the proxy has on every address, these too; 0: none
	Services func() []Service
	// Changed returns what is poked when Services may say something else, and its end.
	Changed func() (<-chan struct{}, func())
	// Serve takes a door to a service; one to "" is for the routes of all.
	Serve func(ctx context.Context, l net.Listener, service string) error
	// Answer answers DNS for Find, and who May ask, until ctx ends.
	Answer func(ctx context.Context, packets net.PacketConn, stream net.Listener) error
	Logger *slog.Logger
}

// Names is the room of one node.
type Names struct {
	cfg   Config
	block *addressBlock
	peers *localPeers

	mu     sync.Mutex
	faults map[string]string // by address, what can not be served there
	since  time.Time
}

// Open takes a block of addresses for this node. Where that can not be had the names are silent,
// and State says why.
func Open(cfg Config) *Names {
	if cfg.Bridge == "" {
		cfg.Bridge = "docker0"
	}
	n := &Names{cfg: cfg, peers: &localPeers{bridge: cfg.Bridge}, faults: map[string]string{}}
	b, err := acquireBlock(cfg.Folder)
	if err != nil {
		n.setFault("", err)
		return n
	}
	n.block = b
	return n
}

// Run answers for names and keeps the doors of services until ctx ends. The block is given back
// when held ends: the next process of this node takes it then, while this one still serves.
func (n *Names) Run(ctx, held context.Context) error {
	if n.block == nil {
		return nil
	}
	defer context.AfterFunc(held, n.Close)()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return n.runDNS(ctx) })
	g.Go(func() error { return n.runListeners(ctx) })
	return g.Wait()
}

// Close gives the block back.
func (n *Names) Close() {
	if n != nil && n.block != nil {
		n.block.release()
	}
}

// Block is where the addresses of services are; invalid where there are none.
func (n *Names) Block() netip.Prefix {
	if n == nil || n.block == nil {
		return netip.Prefix{}
	}
	return n.block.prefix
}

// Address is that of a service, by its number; invalid where it has none.
func (n *Names) Address(number int) netip.Addr {
	if !n.Block().IsValid() {
		return netip.Addr{}
	}
	return n.block.serviceAddr(number)
}

// First is where the DNS server answers; invalid where there is none.
func (n *Names) First() netip.Addr {
	if !n.Block().IsValid() {
		return netip.Addr{}
	}
	return n.block.firstAddr()
}

// Entry is where containers reach the proxy by the routes of all services, or "".
func (n *Names) Entry() string {
	if !n.Block().IsValid() {
		return ""
	}
	return net.JoinHostPort(n.block.firstAddr().String(), "80")
}

// State says since when which names or ports can not be served, and why.
func (n *Names) State() (reason string, since time.Time) {
	if n == nil {
		return "", time.Time{}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for addr, fault := range n.faults { // one is enough to begin with
		if addr != "" {
			fault = addr + ": " + fault
		}
		return fault, n.since
	}
	return "", time.Time{}
}

// setFault notes that an address can not be served, or that it is.
func (n *Names) setFault(addr string, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	was, known := n.faults[addr]
	switch {
	case err == nil:
		delete(n.faults, addr)
	case !known || was != err.Error():
		if len(n.faults) == 0 {
			n.since = time.Now()
		}
		n.faults[addr] = err.Error()
		n.cfg.Logger.Warn("not served inside; it is tried again", "addr", addr, "reason", err)
	}
}

// errNoBlock means that as many nodes run on this machine as there are blocks.
var errNoBlock = errors.New("every block of addresses is taken by another orchd of this machine")

func wrapSetupError(err error) error {
	return fmt.Errorf("make addresses for services: %w; run orchd as root", err)
}
