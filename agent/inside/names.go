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

// dnsFault stands for the address of the DNS server among the faults.
const dnsFault = "DNS"

// answer serves DNS until ctx ends, by UDP and TCP.
func (n *Names) answer(ctx context.Context) error {
	for ctx.Err() == nil {
		n.fault(dnsFault, n.serveDNS(ctx, net.JoinHostPort(n.block.first().String(), "53")))
		select {
		case <-ctx.Done():
		case <-time.After(openAgain):
		}
	}
	return nil
}

func (n *Names) serveDNS(ctx context.Context, addr string) error {
	packets, err := shared.ListenPacket(ctx, "udp", addr)
	if err != nil {
		return fmt.Errorf("%w; containers find only the services that were there when they began: stop what uses the port", err)
	}
	defer packets.Close()
	stream, err := shared.Listen(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer stream.Close()
	n.fault(dnsFault, nil)
	return n.cfg.Answer(ctx, packets, gate{stream.(*net.TCPListener), n.near.has})
}

// Find gives the address of a service by its name.
func (n *Names) Find(name string) (netip.Addr, bool) {
	for _, s := range n.cfg.Services() {
		if a := n.block.of(s.Number); s.Name == name && a.IsValid() {
			return a, true
		}
	}
	return netip.Addr{}, false
}

// May says whether somebody may ask.
func (n *Names) May(a netip.Addr) bool { return n.near.has(a) }

// Hosts are the names that there are now, each with its address, as Docker writes them into a
// container: it finds these where no DNS server answers.
func (n *Names) Hosts() []string { return n.HostsFor(nil) }
