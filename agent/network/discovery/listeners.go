package discovery

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// endpoint is a listen address and where its connections lead.
type endpoint struct {
	addr       string
	service    string // empty means the routes of all services
	published  int    // the port of addr if it is a published one; otherwise 0
	container  int    // port of the container; 0 means the declared one
	redirected bool   // it accepts the connections for all other ports of the service addresses
}

const (
	// listenRetryInterval is the longest delay between attempts to listen on an address that is in
	// use.
	listenRetryInterval = 5 * time.Second
	// firstListenRetry is the shortest one. A container's port is free soon after it has stopped.
	firstListenRetry = 50 * time.Millisecond
)

// runListeners keeps a listener open for each port of each service, and runs the per-service DNS
// servers, until ctx is done.
func (d *Discovery) runListeners(ctx context.Context) error {
	changed, unsubscribe := d.cfg.Changed()
	defer unsubscribe()

	open := map[endpoint]net.Listener{}
	resolvers := resolverSet{running: map[serviceResolver]context.CancelFunc{}}
	defer resolvers.close()

	delay := firstListenRetry
	for {
		if d.block != nil {
			resolvers.update(ctx, d.wantedResolvers(), d.runResolver)
		}

		var retryAfter <-chan time.Time
		if d.updateListeners(ctx, open) {
			delay = firstListenRetry
		} else {
			retryAfter = time.After(delay)
		}

		select {
		case <-ctx.Done():
			return nil // the proxy closes the listeners after accepting their queued connections
		case <-changed:
		case <-retryAfter:
			delay = min(2*delay, listenRetryInterval)
		}
	}
}

// updateListeners makes open match the wanted endpoints, and reports whether all could be opened.
func (d *Discovery) updateListeners(ctx context.Context, open map[endpoint]net.Listener) (complete bool) {
	wanted, portFaults := d.wantedEndpoints()
	var added []endpoint
	complete = true
	for ep := range wanted {
		if open[ep] != nil {
			continue
		}

		l, err := d.listen(ctx, ep)
		switch {
		case ep.published == 0:
			d.setListenFault(ep, err)
		case err != nil:
			portFaults[ep.published] = PortFault{Service: ep.service, Port: ep.published, Err: err}
		}
		if err != nil {
			complete = false
			continue
		}
		open[ep], added = l, append(added, ep)
	}

	for ep, l := range open { // last, so that a port whose destination changes is never closed
		if !wanted[ep] {
			l.Close() // accepted connections stay open
			delete(open, ep)
		}
	}

	d.pruneFaults(wanted)
	d.setPortFaults(portFaults)

	// Serving waits for the proxy. In a handover, all ports must be open by then, because the
	// previous process closes them.
	for _, ep := range added {
		if d.serve(ctx, open[ep], ep) != nil { // the node is shutting down
			open[ep].Close()
		}
	}

	return complete
}

func (d *Discovery) serve(ctx context.Context, l net.Listener, ep endpoint) error {
	switch {
	case ep.redirected:
		return d.cfg.ServeRedirected(ctx, l)
	case ep.container != 0:
		return d.cfg.ServePort(ctx, l, ep.service, ep.container)
	}
	return d.cfg.Serve(ctx, l, ep.service)
}

// setListenFault records the result of listening on a service address. A port that another process
// has on all addresses is no fault if its connections are redirected.
func (d *Discovery) setListenFault(ep endpoint, err error) {
	if ep.service != "" && errors.Is(err, syscall.EADDRINUSE) && d.cfg.Redirects != nil && d.cfg.Redirects() {
		err = nil
	}
	d.setFault(ep.addr, err)
}

// wantedEndpoints returns the endpoints that should have a listener, and the published ports that
// must not have one.
func (d *Discovery) wantedEndpoints() (wanted map[endpoint]bool, blocked map[int]PortFault) {
	wanted, blocked = map[endpoint]bool{}, map[int]PortFault{}
	services := d.cfg.Services()
	for _, p := range d.publishedPorts(services) {
		if p.Blocked != nil {
			blocked[p.Port] = PortFault{Service: p.Service, Port: p.Port, Err: p.Blocked}
			continue
		}
		addr := net.JoinHostPort(cmp.Or(p.Host, d.cfg.Public), strconv.Itoa(p.Port))
		wanted[endpoint{addr: addr, service: p.Service, published: p.Port, container: p.Container}] = true
	}

	if d.block == nil {
		return wanted, blocked
	}

	if d.needsListener(80) {
		wanted[endpoint{addr: d.ProxyAddress()}] = true
	}
	if d.cfg.ServeRedirected != nil {
		wanted[endpoint{addr: d.RedirectAddress().String(), redirected: true}] = true
	}

	for _, s := range services {
		for i, number := range s.Replicas {
			// The proxy knows the replica by its address. Until it does, a connection must not
			// reach another one, so the listener names no real service.
			if a := d.block.serviceAddr(number); a.IsValid() && d.needsListener(s.Ports[0]) {
				addr := netip.AddrPortFrom(a, uint16(s.Ports[0])).String()
				wanted[endpoint{addr: addr, service: s.Name + "/" + strconv.Itoa(i+1), container: s.Ports[0]}] = true
			}
		}

		a := d.block.serviceAddr(s.Number)
		for _, port := range s.Ports {
			if a.IsValid() && d.needsListener(port) {
				wanted[endpoint{addr: netip.AddrPortFrom(a, uint16(port)).String(), service: s.Name}] = true
			}
		}
	}

	return wanted, blocked
}

// needsListener reports whether the service addresses get their own listeners on a port.
func (d *Discovery) needsListener(port int) bool {
	if d.cfg.IsDeferred != nil && d.cfg.IsDeferred(port) {
		return false
	}
	return port != d.cfg.WildcardPort // the proxy's wildcard listener identifies the service by local address
}

// listen opens the listener for ep. During a handover, the next process listens on the same address
// before this one exits.
func (d *Discovery) listen(ctx context.Context, ep endpoint) (net.Listener, error) {
	l, err := reusePort.Listen(ctx, "tcp", ep.addr)
	if err != nil || ep.published != 0 {
		return l, err
	}
	return filteredListener{l.(*net.TCPListener), d.peers.contains}, nil
}

// reusePort opens sockets with SO_REUSEPORT, so that two processes of the same user can share a
// port.
var reusePort = net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
	if cerr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) }); cerr != nil {
		return cerr
	}
	return err
}}

// pruneFaults drops the faults of addresses that are no longer wanted.
func (d *Discovery) pruneFaults(wanted map[endpoint]bool) {
	if d.block == nil {
		return
	}
	keep := map[string]bool{dnsFaultKey: true, "": true}
	for ep := range wanted {
		keep[ep.addr] = true
	}
	for r := range d.wantedResolvers() {
		keep[r.faultKey()] = true
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.faults, func(addr, _ string) bool { return !keep[addr] })
}
