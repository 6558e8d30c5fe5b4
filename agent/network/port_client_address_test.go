package network

import (
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"
)

func testHost(t testing.TB) hostAddresses {
	var addrs []netlink.Addr
	for _, text := range []string{
		"10.0.0.5/24 eth0", "192.168.1.1/24 br-lan", "172.17.0.1/16 docker0", "10.200.3.1/24 docker0-0ac803",
		"172.18.0.1/16 br-0123456789ab", "2001:db8:1::5/64",
	} {
		a, err := netlink.ParseAddr(text)
		if err != nil {
			t.Fatal(err)
		}
		addrs = append(addrs, *a)
	}
	return newHostAddresses(addrs)
}

func TestOnlyTheHostAndItsContainersAreLocalClients(t *testing.T) {
	host := testHost(t)
	for addr, want := range map[string]bool{
		"127.0.0.1": true, "::1": true, "172.17.0.9": true, "10.200.3.2": true, "172.18.0.2": true, "2001:db8:1::5": true,
		"10.0.0.5": false, "10.0.0.6": false, "192.168.1.2": false, "2001:db8:1::6": false, "203.0.113.7": false,
	} {
		if got := host.isLocal(netip.MustParseAddr(addr)); got != want {
			t.Errorf("isLocal(%s) = %t, want %t", addr, got, want)
		}
	}
}

// The derived addresses must never change, because containers store them in their bans.
func TestSourceForClient(t *testing.T) {
	host := testHost(t)
	for client, want := range map[string]string{
		"203.0.113.7": "203.0.113.7", "::ffff:203.0.113.7": "203.0.113.7", "10.0.0.6": "10.0.0.6",
		"2001:db8:7::1": "254.85.60.193", "2001:db8:7::ffff:2": "254.85.60.193", "2001:db8:7:1::1": "244.39.26.85",
		"172.17.0.9": "245.214.77.127", "127.0.0.1": "244.46.154.144",
	} {
		if got := host.sourceFor(netip.MustParseAddr(client)); got.String() != want {
			t.Errorf("sourceFor(%s) = %s, want %s", client, got, want)
		}
	}
}

func FuzzOutsideClientGetsNoPrivateAddress(f *testing.F) {
	for _, seed := range []string{"::", "::1", "fd00::1", "fe80::1", "0.0.0.0", "224.0.0.1", "255.255.255.255", "169.254.32.2"} {
		f.Add(netip.MustParseAddr(seed).AsSlice())
	}
	host, reserved := testHost(f), netip.MustParsePrefix("240.0.0.0/4")
	f.Fuzz(func(t *testing.T, raw []byte) {
		client, ok := netip.AddrFromSlice(raw)
		if !ok {
			return
		}
		got := host.sourceFor(client)
		isUsable := got.Is4() && got.IsGlobalUnicast() && !host.isLocal(got)
		if !isUsable || (got != client.Unmap() && !reserved.Contains(got)) {
			t.Errorf("sourceFor(%s) = %s, want a usable address that is its own or reserved", client, got)
		}
	})
}
