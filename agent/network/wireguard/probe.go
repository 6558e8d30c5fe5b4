package wireguard

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"orch/fsm"
)

const (
	pingAttempts = 3
	pingTimeout  = 700 * time.Millisecond
	smallPacket  = 80 // bytes
	icmpHeader   = 8  // bytes
)

// probe tests the tunnel to a peer with the largest packet that it carries, in both directions.
func probe(ctx context.Context, name string, p fsm.WireGuardPeer) error {
	switch {
	case ping(ctx, name, bindAddr(p), mtu) == nil:
		return nil
	case ping(ctx, name, bindAddr(p), smallPacket) != nil:
		return fmt.Errorf("no response from %s (is port %d/udp open?)", p.Node, Port)
	case ping(ctx, name, bindAddr(p), mtu) == nil: // the handshake has just finished
		return nil
	}
	return fmt.Errorf("small packets reach %s, but those of %d bytes are lost (check the network's MTU)", p.Node, mtu)
}

// ping sends echo requests, in IP packets of size bytes, until one is answered.
func ping(ctx context.Context, name string, to netip.Addr, size int) error {
	network := "ip4:1"
	kind := icmp.Type(ipv4.ICMPTypeEcho)
	header := ipv4.HeaderLen
	if to.Is6() {
		network = "ip6:58"
		kind = ipv6.ICMPTypeEchoRequest
		header = ipv6.HeaderLen
	}

	conn, err := (&net.Dialer{Control: bindTo(name, nil)}).DialContext(ctx, network, to.String())
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	data, response := make([]byte, size-header-icmpHeader), make([]byte, size)
	rand.Read(data)

	request, err := (&icmp.Message{Type: kind, Body: &icmp.Echo{Data: data}}).Marshal(nil)
	if err != nil {
		return err
	}

	for range pingAttempts {
		conn.SetDeadline(time.Now().Add(pingTimeout))
		for _, err = conn.Write(request); err == nil; {
			var n int
			if n, err = conn.Read(response); err == nil && bytes.HasSuffix(response[:n], data) {
				return nil
			}
		}
	}

	return err
}

// countPlain counts this machine's connections to other nodes' containers that bypass the tunnel.
func countPlain(v *fsm.State, self string, bind netip.Addr) (count int, err error) {
	family := uint8(syscall.AF_INET)
	if bind.Is6() {
		family = syscall.AF_INET6
	}
	sockets, err := netlink.SocketDiagTCP(family)
	for _, s := range sockets {
		if s.State == netlink.TCP_ESTABLISHED && s.ID.Interface == 0 && slices.ContainsFunc(v.Containers, func(c fsm.Container) bool {
			if c.Port != int(s.ID.DestinationPort) || c.Node == self {
				return false
			}
			n, _ := v.Node(c.Node)
			return s.ID.Destination.Equal(net.ParseIP(n.Addr))
		}) {
			count++
		}
	}
	return count, err
}
