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
func (dy *Discovery) runListeners(ctx context.Context) error {
	changed, unsubscribe := dy.cfg.Changed()
	defer unsubscribe()
	open := map[endpoint]net.Listener{}
	resolvers := resolverSet{running: map[serviceResolver]context.CancelFunc{}}
	defer resolvers.close()
	for {
		resolvers.update(ctx, dy.wantedResolvers(), dy.runResolver)
		wanted := dy.wantedEndpoints()
		for d, l := range open {
			if !wanted[d] {
				l.Close() // accepted connections stay open
				delete(open, d)
			}
		}
		retry := false
		for d := range wanted {
			if open[d] != nil {
				continue
			}
			l, err := dy.listen(ctx, d)
			dy.setFault(d.addr, err)
			if err != nil {
				retry = true
				continue
			}
			if dy.cfg.Serve(ctx, l, d.service) != nil {
				return nil // the node is shutting down
			}
			open[d] = l
		}
		dy.pruneFaults(wanted)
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
func (dy *Discovery) wantedEndpoints() map[endpoint]bool {
	all := map[endpoint]bool{}
	if dy.cfg.Covered != 80 {
		all[endpoint{dy.ProxyAddress(), ""}] = true
	}
	for _, s := range dy.cfg.Services() {
		if a := dy.block.serviceAddr(s.Number); a.IsValid() {
			for _, port := range s.Ports {
				if port == dy.cfg.Covered {
					continue // the proxy's wildcard listener identifies the service by local address
				}
				all[endpoint{net.JoinHostPort(a.String(), strconv.Itoa(port)), s.Name}] = true
			}
		}
		if s.Public != 0 {
			all[endpoint{net.JoinHostPort(dy.cfg.Public, strconv.Itoa(s.Public)), s.Name}] = true
		}
	}
	return all
}

// listen opens the listener for d. During a handover, the next process listens on the same address
// before this one exits.
func (dy *Discovery) listen(ctx context.Context, d endpoint) (net.Listener, error) {
	l, err := reusePort.Listen(ctx, "tcp", d.addr)
	if err != nil {
		return nil, err
	}
	if host, _, _ := net.SplitHostPort(d.addr); host == dy.cfg.Public {
		return l, nil
	}
	return filteredListener{l.(*net.TCPListener), dy.peers.contains}, nil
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
func (dy *Discovery) pruneFaults(wanted map[endpoint]bool) {
	keep := map[string]bool{dnsFaultKey: true, "": true}
	for d := range wanted {
		keep[d.addr] = true
	}
	for r := range dy.wantedResolvers() {
		keep[r.faultKey()] = true
	}
	dy.mu.Lock()
	defer dy.mu.Unlock()
	for addr := range dy.faults {
		if !keep[addr] {
			delete(dy.faults, addr)
		}
	}
}
