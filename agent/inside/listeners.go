package inside

import (
	"context"
	"net"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// endpoint is an address and whose it is; the service "" is the one of all routes.
type endpoint struct{ addr, service string }

// listenRetryInterval is the wait between two tries to open a door that somebody else has.
const listenRetryInterval = 5 * time.Second

// runListeners has a door open for each port of each service, and runs the services' own DNS servers,
// until ctx ends.
func (n *Names) runListeners(ctx context.Context) error {
	changed, unsubscribe := n.cfg.Changed()
	defer unsubscribe()
	open := map[endpoint]net.Listener{}
	resolvers := resolverSet{running: map[serviceResolver]context.CancelFunc{}}
	defer resolvers.close()
	for {
		resolvers.update(ctx, n.wantedResolvers(), n.runResolver)
		wanted := n.wantedEndpoints()
		for d, l := range open {
			if !wanted[d] {
				l.Close() // what came by it stays
				delete(open, d)
			}
		}
		retry := false
		for d := range wanted {
			if open[d] != nil {
				continue
			}
			l, err := n.listen(ctx, d)
			n.setFault(d.addr, err)
			if err != nil {
				retry = true
				continue
			}
			if n.cfg.Serve(ctx, l, d.service) != nil {
				return nil // the node ends
			}
			open[d] = l
		}
		n.pruneFaults(wanted)
		var retryAfter <-chan time.Time
		if retry {
			retryAfter = time.After(listenRetryInterval)
		}
		select {
		case <-ctx.Done():
			return nil // the proxy closes them when it has taken who waits there
		case <-changed:
		case <-retryAfter:
		}
	}
}

// wantedEndpoints are those that there should be.
func (n *Names) wantedEndpoints() map[endpoint]bool {
	all := map[endpoint]bool{}
	if n.cfg.Covered != 80 {
		all[endpoint{n.Entry(), ""}] = true
	}
	for _, s := range n.cfg.Services() {
		if a := n.block.serviceAddr(s.Number); a.IsValid() {
			for _, port := range s.Ports {
				if port == n.cfg.Covered {
					continue // the proxy knows the service by the address
				}
				all[endpoint{net.JoinHostPort(a.String(), strconv.Itoa(port)), s.Name}] = true
			}
		}
		if s.Public != 0 {
			all[endpoint{net.JoinHostPort(n.cfg.Public, strconv.Itoa(s.Public)), s.Name}] = true
		}
	}
	return all
}

// listen listens. The next process of this node does so too before this one ends.
func (n *Names) listen(ctx context.Context, d endpoint) (net.Listener, error) {
	l, err := reusePort.Listen(ctx, "tcp", d.addr)
	if err != nil {
		return nil, err
	}
	if host, _, _ := net.SplitHostPort(d.addr); host == n.cfg.Public {
		return l, nil
	}
	return filteredListener{l.(*net.TCPListener), n.peers.contains}, nil
}

// reusePort opens ports that two processes of one user may have at once.
var reusePort = net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
	if cerr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) }); cerr != nil {
		return cerr
	}
	return err
}}

// pruneFaults drops the faults of addresses that nobody wants any more.
func (n *Names) pruneFaults(wanted map[endpoint]bool) {
	keep := map[string]bool{dnsFaultKey: true, "": true}
	for d := range wanted {
		keep[d.addr] = true
	}
	for r := range n.wantedResolvers() {
		keep[r.faultKey()] = true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for addr := range n.faults {
		if !keep[addr] {
			delete(n.faults, addr)
		}
	}
}
