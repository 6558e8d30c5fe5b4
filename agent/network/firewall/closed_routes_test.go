package firewall

import (
	"os"
	"strings"
	"testing"
)

// After a reload of firewalld, Docker restores its rules, and orchd may be down.
func TestClosedNetworkHoldsAfterAFlush(t *testing.T) {
	network := newClosedNetwork(t)
	outside, peer := neighborAddrs["outsider"]+":443", neighborAddrs["peer"]+":443"
	network.serve("outsider", outside)
	network.serve("peer", peer)
	network.serve("container", ":80")
	network.serve("staging", ":80")
	network.mustRunIn("node", func() error { // the reverse path of a peer's packet uses our table
		return os.WriteFile("/proc/sys/net/ipv4/conf/all/rp_filter", []byte("1"), 0o644)
	})
	withoutOurs := network.run("node", "", "iptables-save")
	r := network.newRedirect()
	for _, node := range []string{"outsider", "peer"} { // the outsider is a node that has left
		network.iso.Nodes = parseAddrs(nodeAddr, neighborAddrs[node])
		if err := network.closeNetworks(r); err != nil {
			t.Fatal(err)
		}
	}
	network.run("node", withoutOurs+"*mangle\nCOMMIT\n", "iptables-restore")

	for _, addr := range []string{outside, containerAddr + ":80"} {
		network.expectBlocked("staging", addr) // even if the host masquerades
	}
	network.run("node", "", "sh", "-c", "iptables -t nat -D POSTROUTING -s 172.16.5.0/24 -o lan0 -j MASQUERADE")
	network.expectBlocked("staging", peer)
	network.expectOpen("node", closedAddr+":80")
	network.expectOpen("peer", nodeAddr+":8001")
	network.expectOpen("container", outside)

	// The documented limit: until the next check, it reaches what listens on the node, such as Docker's userland proxy.
	network.serve("node", nodeAddr+":8000")
	network.expectBlocked("staging", nodeAddr+":8000") // Docker's rules still translate the port
	network.run("node", "*nat\nCOMMIT\n*filter\n:FORWARD ACCEPT [0:0]\nCOMMIT\n", "iptables-restore")
	network.expectBlocked("staging", containerAddr+":80")
	network.expectOpen("staging", nodeAddr+":8000")
	if err := network.closeNetworks(r); err != nil {
		t.Fatal(err)
	}
	network.expectRefused("staging", nodeAddr+":8000")

	network.ip("node", "link del "+network.bridge)
	network.mustRunIn("node", func() error { return RemoveRedirect(t.Context(), testBlock) })
	routing := network.run("node", "", "sh", "-c", "ip rule; ip -4 route show table all")
	if strings.Contains(routing, "28704") {
		t.Errorf("left behind:\n%s", routing)
	}
}
