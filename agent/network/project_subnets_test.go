package network

import (
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// vpnRoutes has the routes of a mesh VPN in table 52, and those of full tunnels in two more.
const vpnRoutes = `link set lo up
route add 172.16.0.0/24 dev lo
route add 172.16.1.0/24 dev lo table 52
route add 172.16.2.9/32 dev lo table 52
route add unreachable 172.16.3.0/24 table 51820
route add throw 172.16.0.0/12 table 52
route add default dev lo table 51820
route add 0.0.0.0/1 dev lo table 100
route add 128.0.0.0/1 dev lo table 100
`

func TestSubnetsAvoidTheRoutesOfAllTables(t *testing.T) {
	testutil.SlowTier(t)
	if os.Geteuid() != 0 {
		testutil.Missing(t, "a network namespace needs root")
	}
	if os.Getenv("ORCH_TEST_IN_NAMESPACE") == "" {
		cmd := exec.CommandContext(t.Context(), "unshare", "--net", os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "ORCH_TEST_IN_NAMESPACE=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	ip := exec.CommandContext(t.Context(), "ip", "-batch", "-")
	ip.Stdin = strings.NewReader(vpnRoutes)
	if out, err := ip.CombinedOutput(); err != nil {
		t.Fatalf("ip: %v: %s", err, out)
	}
	used, err := routedPrefixes()
	if got, _ := chooseSubnet(defaultSubnetPools, used, 0); err != nil || got.String() != "172.16.4.0/24" {
		t.Errorf("subnet beside %v = %v, %v, want 172.16.4.0/24", used, got, err)
	}
}

// Nodes that share an engine do not see each other's networks until those are complete.
func TestRepeatedAttemptsChooseDifferentSubnets(t *testing.T) {
	used := []netip.Prefix{netip.MustParsePrefix("172.16.0.0/23")}
	chosen := map[netip.Prefix]bool{}
	for range 100 {
		subnet, ok := chooseSubnet(defaultSubnetPools, used, 1)
		if !ok || subnet.Overlaps(used[0]) || !subnet.Overlaps(defaultSubnetPools[0]) {
			t.Fatalf("subnet = %v, want a free one of the first pool", subnet)
		}
		chosen[subnet] = true
	}
	if len(chosen) < 2 {
		t.Errorf("100 nodes chose %v, want different subnets", chosen)
	}

	small := []netip.Prefix{netip.MustParsePrefix("172.16.1.0/24"), netip.MustParsePrefix("172.16.2.0/24")}
	if subnet, _ := chooseSubnet(small, used, 1); subnet != small[1] {
		t.Errorf("subnet = %v, want the only free one, %v", subnet, small[1])
	}
}
