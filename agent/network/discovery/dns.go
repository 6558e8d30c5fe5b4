package discovery

import (
	"context"
	"fmt"
	"net"
	"net/netip"

	"orch/agent/lib/backoff"
)

// Zone is the DNS zone of service names.
const Zone = "orch"

// dnsFaultKey is the key of the DNS server in the faults map.
const dnsFaultKey = "DNS"

// runDNS serves DNS over UDP and TCP until ctx is done, retrying after failures.
func (d *Discovery) runDNS(ctx context.Context) error {
	for ctx.Err() == nil {
		d.setFault(dnsFaultKey, d.serveDNS(ctx, net.JoinHostPort(d.block.firstAddr().String(), "53")))
		backoff.Sleep(ctx, listenRetryInterval)
	}
	return nil
}

func (d *Discovery) serveDNS(ctx context.Context, addr string) error {
	packets, err := reusePort.ListenPacket(ctx, "udp", addr)
	if err != nil {
		return fmt.Errorf("%w; containers can only resolve services that existed when they started: stop the process that uses the port",
			err)
	}
	defer packets.Close()
	stream, err := reusePort.Listen(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer stream.Close()
	d.setFault(dnsFaultKey, nil)
	return d.cfg.ServeDNS(ctx, packets, filteredListener{stream.(*net.TCPListener), d.peers.contains})
}

// Find returns the address of the named service.
func (d *Discovery) Find(name string) (netip.Addr, bool) {
	for _, s := range d.cfg.Services() {
		if a := d.block.serviceAddr(s.Number); s.Name == name && a.IsValid() {
			return a, true
		}
	}
	return netip.Addr{}, false
}

// Allows reports whether a client may use service discovery.
func (d *Discovery) Allows(a netip.Addr) bool { return d.peers.contains(a) }

// Hosts returns the current names and their addresses in Docker's extra-hosts format. A container
// can resolve these even when no DNS server responds.
func (d *Discovery) Hosts() []string { return d.HostsFor(nil) }

// ServesDNS reports whether the node's DNS server works. Without it, containers know only the names
// in their /etc/hosts.
func (d *Discovery) ServesDNS() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, failed := d.faults[dnsFaultKey]
	return d.block != nil && !failed
}
