package network

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"orch/scripts/testutil"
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
	if got, _ := firstFreeSubnet(defaultSubnetPools, used); err != nil || got.String() != "172.16.4.0/24" {
		t.Errorf("subnet beside %v = %v, %v, want 172.16.4.0/24", used, got, err)
	}
}
