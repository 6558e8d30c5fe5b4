package inside

import (
	"context"
	"net"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// door is an address and whose it is; the service "" is the one of all routes.
type door struct{ addr, service string }

// openAgain is the wait between two tries to open a door that somebody else has.
const openAgain = 5 * time.Second

// keepDoors has a door open for each port of each service, and runs the services' own DNS servers,
// until ctx ends.
func (n *Names) keepDoors(ctx context.Context) error {
	poke, end := n.cfg.Changed()
	defer end()
	open := map[door]net.Listener{}
	resolvers := resolverSet{running: map[resolver]context.CancelFunc{}}
	defer resolvers.close()
	for {
		resolvers.update(ctx, n.resolvers(), n.runResolver)
		wanted := n.doors()
		for d, l := range open {
			if !wanted[d] {
				l.Close() // what came by it stays
				delete(open, d)
			}
		}
		again := false
		for d := range wanted {
			if open[d] != nil {
				continue
			}
			l, err := n.open(ctx, d)
			n.fault(d.addr, err)
			if err != nil {
				again = true
				continue
			}
			if n.cfg.Serve(ctx, l, d.service) != nil {
				return nil // the node ends
			}
			open[d] = l
		}
		n.forgive(wanted)
		var later <-chan time.Time
		if again {
			later = time.After(openAgain)
		}
		select {
		case <-ctx.Done():
			return nil // the proxy closes them when it has taken who waits there
		case <-poke:
		case <-later:
		}
	}
}

// doors are those that there should be.
func (n *Names) doors() map[door]bool {
	all := map[door]bool{}
	if n.cfg.Covered != 80 {
		all[door{n.Entry(), ""}] = true
	}
	for _, s := range n.cfg.Services() {
		if a := n.block.of(s.Number); a.IsValid() {
			for _, port := range s.Ports {
				if port == n.cfg.Covered {
					continue // the proxy knows the service by the address
				}
				all[door{net.JoinHostPort(a.String(), strconv.Itoa(port)), s.Name}] = true
			}
		}
		if s.Public != 0 {
			all[door{net.JoinHostPort(n.cfg.Public, strconv.Itoa(s.Public)), s.Name}] = true
		}
	}
	return all
}

// open listens. The next process of this node does so too before this one ends.
func (n *Names) open(ctx context.Context, d door) (net.Listener, error) {
	l, err := shared.Listen(ctx, "tcp", d.addr)
	if err != nil {
		return nil, err
	}
	if host, _, _ := net.SplitHostPort(d.addr); host == n.cfg.Public {
		return l, nil
	}
	return gate{l.(*net.TCPListener), n.near.has}, nil
}

// shared opens ports that two processes of one user may have at once.
var shared = net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
	if cerr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) }); cerr != nil {
		return cerr
	}
	return err
}}

// forgive drops the faults of addresses that nobody wants any more.
func (n *Names) forgive(wanted map[door]bool) {
	still := map[string]bool{dnsFault: true, "": true}
	for d := range wanted {
		still[d.addr] = true
	}
	for r := range n.resolvers() {
		still[r.faultKey()] = true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for addr := range n.faults {
		if !still[addr] {
			delete(n.faults, addr)
		}
	}
}
