package discovery

import (
	"context"
	"net"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// endpoint is a listen address and its service. An empty service means the routes of all services.
type endpoint struct{ addr, service string }

// listenRetryInterval is the delay between attempts to listen on an address that is in use.
const listenRetryInterval = 5 * time.Second

// runListeners keeps a listener open for each port of each service, and runs the per-service DNS
// servers, until ctx is done.
func (d *Discovery) runListeners(ctx context.Context) error {
	changed, unsubscribe := d.cfg.Changed()
	defer unsubscribe()
	open := map[endpoint]net.Listener{}
	resolvers := resolverSet{running: map[serviceResolver]context.CancelFunc{}}
	defer resolvers.close()
	for {
		resolvers.update(ctx, d.wantedResolvers(), d.runResolver)
		wanted := d.wantedEndpoints()
		for ep, l := range open {
			if !wanted[ep] {
				l.Close() // accepted connections stay open
				delete(open, ep)
			}
		}
		retry := false
		for ep := range wanted {
			if open[ep] != nil {
				continue
			}
			l, err := d.listen(ctx, ep)
			d.setFault(ep.addr, err)
			if err != nil {
				retry = true
				continue
			}
			if d.cfg.Serve(ctx, l, ep.service) != nil {
				return nil // the node is shutting down
			}
			open[ep] = l
		}
		d.pruneFaults(wanted)
		var retryAfter <-chan time.Time
		if retry {
			retryAfter = time.After(listenRetryInterval)
		}
		select {
		case <-ctx.Done():
			return nil // the proxy closes the listeners after accepting their queued connections
		case <-changed:
		case <-retryAfter:
		}
	}
}

// wantedEndpoints returns the endpoints that should have a listener.
func (d *Discovery) wantedEndpoints() map[endpoint]bool {
	wanted := map[endpoint]bool{}
	if d.cfg.Covered != 80 {
		wanted[endpoint{d.ProxyAddress(), ""}] = true
	}
	for _, s := range d.cfg.Services() {
		if a := d.block.serviceAddr(s.Number); a.IsValid() {
			for _, port := range s.Ports {
				if port == d.cfg.Covered {
					continue // the proxy's wildcard listener identifies the service by local address
				}
				wanted[endpoint{net.JoinHostPort(a.String(), strconv.Itoa(port)), s.Name}] = true
			}
		}
		if s.Public != 0 {
			wanted[endpoint{net.JoinHostPort(d.cfg.Public, strconv.Itoa(s.Public)), s.Name}] = true
		}
	}
	return wanted
}

// listen opens the listener for d. During a handover, the next process listens on the same address
// before this one exits.
func (d *Discovery) listen(ctx context.Context, ep endpoint) (net.Listener, error) {
	l, err := reusePort.Listen(ctx, "tcp", ep.addr)
	if err != nil {
		return nil, err
	}
	if host, _, _ := net.SplitHostPort(ep.addr); host == d.cfg.Public {
		return l, nil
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
	keep := map[string]bool{dnsFaultKey: true, "": true}
	for ep := range wanted {
		keep[ep.addr] = true
	}
	for r := range d.wantedResolvers() {
		keep[r.faultKey()] = true
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for addr := range d.faults {
		if !keep[addr] {
			delete(d.faults, addr)
		}
	}
}
