package inside

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"
)

// Zone is what the names of services end with.
const Zone = "orch"

// dnsFaultKey stands for the address of the DNS server among the faults.
const dnsFaultKey = "DNS"

// runDNS serves DNS until ctx ends, by UDP and TCP.
func (n *Names) runDNS(ctx context.Context) error {
	for ctx.Err() == nil {
		n.setFault(dnsFaultKey, n.serveDNS(ctx, net.JoinHostPort(n.block.firstAddr().String(), "53")))
		select {
		case <-ctx.Done():
		case <-time.After(listenRetryInterval):
		}
	}
	return nil
}

func (n *Names) serveDNS(ctx context.Context, addr string) error {
	packets, err := reusePort.ListenPacket(ctx, "udp", addr)
	if err != nil {
		return fmt.Errorf("%w; containers find only the services that were there when they began: stop what uses the port", err)
	}
	defer packets.Close()
	stream, err := reusePort.Listen(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer stream.Close()
	n.setFault(dnsFaultKey, nil)
	return n.cfg.Answer(ctx, packets, filteredListener{stream.(*net.TCPListener), n.peers.contains})
}

// Find gives the address of a service by its name.
func (n *Names) Find(name string) (netip.Addr, bool) {
	for _, s := range n.cfg.Services() {
		if a := n.block.serviceAddr(s.Number); s.Name == name && a.IsValid() {
			return a, true
		}
	}
	return netip.Addr{}, false
}

// May says whether somebody may ask.
func (n *Names) May(a netip.Addr) bool { return n.peers.contains(a) }

// Hosts are the names that there are now, each with its address, as Docker writes them into a
// container: it finds these where no DNS server answers.
func (n *Names) Hosts() []string { return n.HostsFor(nil) }
