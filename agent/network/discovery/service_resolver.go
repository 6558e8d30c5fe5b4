package discovery

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"

	"orch/agent/lib/backoff"
)

// A DNS query does not identify the container that sent it. The containers of a service whose
// names differ from those of other services (see Service.Separated and Service.OwnResolver) therefore
// use a DNS server of their own, on port 53 of that service's address.

// Resolver returns the address of the DNS server for a container of a service whose spec has the
// given separated names.
func (d *Discovery) Resolver(service string, separated map[string]string) netip.Addr {
	if len(separated) > 0 {
		if a, ok := d.Find(service); ok {
			return a
		}
	}
	return d.DNSAddress()
}

// FindAt is like Find, for clients of the DNS server at the given address.
func (d *Discovery) FindAt(server netip.Addr, name string) (netip.Addr, bool) {
	for _, s := range d.cfg.Services() {
		if target, ok := s.Separated[name]; ok && d.block.serviceAddr(s.Number) == server {
			return d.Find(target)
		}
	}
	return d.Find(name)
}

// HostsFor is like Hosts, for a container with the given separated names. A name whose service does
// not exist yet is left to DNS, so that it never resolves to another project's service.
func (d *Discovery) HostsFor(separated map[string]string) (out []string) {
	if !d.Block().IsValid() {
		return nil
	}

	addrs := map[string]netip.Addr{}
	add := func(name string, a netip.Addr) {
		if a.IsValid() && name != "localhost" {
			out = append(out, name+":"+a.String(), name+"."+Zone+":"+a.String())
		}
	}

	for _, s := range d.cfg.Services() {
		addrs[s.Name] = d.block.serviceAddr(s.Number)
		if _, hidden := separated[s.Name]; !hidden {
			add(s.Name, addrs[s.Name])
		}
	}

	for _, name := range slices.Sorted(maps.Keys(separated)) {
		add(name, addrs[separated[name]])
	}

	return out
}

// serviceResolver is the DNS server of one service.
type serviceResolver struct {
	addr    netip.Addr
	udpOnly bool // the service itself uses TCP port 53
}

func (r serviceResolver) faultKey() string { return dnsFaultKey + " at " + r.addr.String() }

func (d *Discovery) wantedResolvers() map[serviceResolver]bool {
	wanted := map[serviceResolver]bool{}
	for _, s := range d.cfg.Services() {
		if a := d.block.serviceAddr(s.Number); a.IsValid() && (s.OwnResolver || len(s.Separated) > 0) {
			wanted[serviceResolver{a, slices.Contains(s.Ports, 53)}] = true
		}
	}
	return wanted
}

// resolverSet tracks the running per-service DNS servers.
type resolverSet struct {
	running map[serviceResolver]context.CancelFunc
	wg      sync.WaitGroup
}

// update stops the servers that are not wanted, and starts the missing ones.
func (s *resolverSet) update(ctx context.Context, wanted map[serviceResolver]bool, run func(context.Context, serviceResolver)) {
	for r, stop := range s.running {
		if !wanted[r] {
			stop()
			delete(s.running, r)
		}
	}
	for r := range wanted {
		if s.running[r] == nil {
			serverCtx, stop := context.WithCancel(ctx)
			s.running[r] = stop
			s.wg.Go(func() { run(serverCtx, r) })
		}
	}
}

// close stops all servers and waits for them.
func (s *resolverSet) close() {
	for _, stop := range s.running {
		stop()
	}
	s.wg.Wait()
}

func (d *Discovery) runResolver(ctx context.Context, r serviceResolver) {
	defer d.setFault(r.faultKey(), nil)
	for ctx.Err() == nil {
		d.setFault(r.faultKey(), d.serveResolver(ctx, r))
		backoff.Sleep(ctx, listenRetryInterval)
	}
}

func (d *Discovery) serveResolver(ctx context.Context, r serviceResolver) error {
	addr := net.JoinHostPort(r.addr.String(), "53")
	packets, err := reusePort.ListenPacket(ctx, "udp", addr)
	if err != nil {
		return err
	}
	defer packets.Close()
	if r.udpOnly {
		addr = net.JoinHostPort(r.addr.String(), "0") // Config.ServeDNS needs a listener, even an unused one
	}
	stream, err := reusePort.Listen(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer stream.Close()
	d.setFault(r.faultKey(), nil)
	return d.cfg.ServeDNS(ctx, packets, filteredListener{stream.(*net.TCPListener), d.peers.contains})
}
