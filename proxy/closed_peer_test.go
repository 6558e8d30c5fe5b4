package proxy

import (
	"net"
	"net/netip"
	"testing"
)

func TestClosedPeerReachesOnlyDiscoveryAddresses(t *testing.T) {
	table := tcpTable(1, tcpEchoRow(t, 1))
	table.Services[0].DiscoveryAddr = insideIP
	open := netip.MustParseAddr(insideNetwork + ".2")
	p := startWithConfig(t, Config{IsClosedPeer: func(a netip.Addr) bool { return a != open }}, table)
	unchanged := func(l net.Listener) net.Listener { return l }
	inside, published := addListener(t, p, insideIP.String()+":0", unchanged), addServiceListener(t, p, "db")

	expectGreetingAndEcho(t, dialAndSendFrom(t, "127.0.0.1", inside, ""), "")
	expectGreetingAndEcho(t, dialAndSendFrom(t, open.String(), published, ""), "")
	expectReset(t, published)
	expectReset(t, addListener(t, p, "127.0.0.1:0", unchanged)) // the routes of all services
}
