package firewall

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// dockerNftables has the prerouting chains of Docker 29's nftables backend for the host port 8003.
// Docker 28 has the same raw rule in iptables.
const dockerNftables = `table ip docker-bridges {
	chain nat-PREROUTING {
		type nat hook prerouting priority dstnat; policy accept;
		ip daddr 10.77.0.1 iifname != "docker0" tcp dport 8003 dnat to 172.31.77.2:80
	}
	chain raw-PREROUTING {
		type filter hook prerouting priority raw; policy accept;
		ip daddr 172.31.77.2 iifname != "docker0" drop
	}
}
`

// startIsolation runs a Redirect on the node, and waits for its first check.
func (network *testNetwork) startIsolation(isolation func() *Isolation) (r *Redirect, changed chan<- struct{}) {
	r = NewRedirect(RedirectConfig{
		ServiceRange: testBlock, Listener: netip.MustParseAddrPort("169.254.32.1:7484"), Isolation: isolation,
		Unready: func() []netip.AddrPort { return nil }, Interval: time.Hour, Logger: slog.New(slog.DiscardHandler),
	})
	signal := make(chan struct{}, 1)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { network.runIn("node", func() error { r.Run(ctx, signal); return nil }) })
	network.t.Cleanup(func() { cancel(); running.Wait() })
	testutil.WaitFor(network.t, "the rules are set", r.Isolating)
	return r, signal
}

func newIsolatedNetwork(t *testing.T) (*testNetwork, *Isolation) {
	network := newTestNetwork(t)
	network.ip("node", "route add local "+testBlock.String()+" dev lo")
	network.serve("container", ":80")
	return network, &Isolation{
		Callers:        []Caller{network.addStaging()},
		Nodes:          []netip.Addr{netip.MustParseAddr(nodeAddr), netip.MustParseAddr(neighborAddrs["peer"])},
		DefaultSubnets: []netip.Prefix{netip.MustParsePrefix("172.31.77.0/24")},
	}
}

// Of two nat chains with the same priority, the kernel runs the one that was added last first.
func TestIsolationHoldsIfDockerTranslatesFirst(t *testing.T) {
	network, iso := newIsolatedNetwork(t)
	if _, err := exec.LookPath("nft"); err != nil {
		testutil.Missing(t, "needs the package nftables")
	}
	var wanted atomic.Pointer[Isolation]
	wanted.Store(iso)
	r, changed := network.startIsolation(wanted.Load)
	network.run("node", dockerNftables, "nft", "-f", "-")
	network.expectRefused("staging", nodeAddr+":8003")
	network.expectBlocked("staging", containerAddr+":80") // dropped before any rule of ours
	network.expectOpen("peer", nodeAddr+":8003")

	wanted.Store(nil)
	changed <- struct{}{}
	testutil.WaitFor(t, "the rules are removed", func() bool { return !r.Isolating() })
	network.expectOpen("staging", nodeAddr+":8003")
	if rules := network.run("node", "", "iptables-save"); strings.Contains(rules, "-ISO") {
		t.Errorf("rules without an isolated project:\n%s", rules)
	}
}

// Docker puts its ACCEPT rules first, and scripts for policy routing overwrite every packet's mark.
func TestIsolationHoldsBesideOtherRules(t *testing.T) {
	network, iso := newIsolatedNetwork(t)
	peer := neighborAddrs["peer"] + ":8002"
	network.serve("peer", peer)
	network.startIsolation(func() *Isolation { return iso })
	network.run("node", "*filter\n-I FORWARD -i docker0+ -j ACCEPT\nCOMMIT\n"+
		"*mangle\n-A PREROUTING -j MARK --set-mark 0\nCOMMIT\n", "iptables-restore", "--noflush")
	for _, addr := range []string{peer, nodeAddr + ":8000", containerAddr + ":80"} {
		network.expectRefused("staging", addr)
	}
}

// releasedIsolation is a part of the chain with which de7fde66 isolated projects. Its last rule is
// for a container that has since been removed.
const releasedIsolation = `*nat
:ORCHD-169.254.32.0-ISO - [0:0]
-I PREROUTING 1 -j ORCHD-169.254.32.0-ISO
-A ORCHD-169.254.32.0-ISO -d 169.254.32.0/22 -j RETURN
-A ORCHD-169.254.32.0-ISO ! -i docker0+ -j RETURN
-A ORCHD-169.254.32.0-ISO -i docker0-+ -d 10.77.0.1 -p tcp --dport 8000:8999 -j DNAT --to-destination 169.254.32.1:4
-A ORCHD-169.254.32.0-ISO -d 10.77.0.2 -p tcp -m multiport --dports 8002 -j DNAT --to-destination 169.254.32.1:4
COMMIT
`

// probingRestore is an iptables-restore that records, after each change, whether staging reaches
// a host port. It fails for the table in $FAILING_TABLE.
const probingRestore = `#!/bin/bash
script=$(cat)
[[ $script = "*$FAILING_TABLE"$'\n'* ]] && exit 1
PATH=${PATH#*:} iptables-restore "$@" <<<"$script" || exit
if ip netns exec "$STAGING" bash -c ': </dev/tcp/10.77.0.1/8000'; then echo open; else echo closed; fi >>"$0.log"
`

func TestUpgradeKeepsProjectsIsolated(t *testing.T) {
	for _, failingTable := range []string{"none", "mangle"} {
		t.Run("failing table "+failingTable, func(t *testing.T) {
			network, iso := newIsolatedNetwork(t)
			peer := neighborAddrs["peer"] + ":8002"
			network.serve("peer", peer)
			network.expectOpen("staging", nodeAddr+":8000")
			network.run("node", releasedIsolation, "iptables-restore", "--noflush")
			network.expectRefused("container", peer)

			restore := filepath.Join(t.TempDir(), "iptables-restore")
			if err := os.WriteFile(restore, []byte(probingRestore), 0o700); err != nil {
				t.Fatal(err)
			}
			t.Setenv("PATH", filepath.Dir(restore)+":"+os.Getenv("PATH"))
			t.Setenv("STAGING", network.hosts["staging"])
			t.Setenv("FAILING_TABLE", failingTable)
			r, _ := network.startIsolation(func() *Isolation { return iso })
			if log, err := os.ReadFile(restore + ".log"); err != nil || strings.Contains(string(log), "open") {
				t.Errorf("the port after each change = %q, %v, want it always closed", log, err)
			}
			if reason := r.State().Reason; (reason == "") != (failingTable == "none") {
				t.Errorf("reported failure = %q", reason)
			} else if reason == "" {
				network.expectOpen("container", peer)
			}
		})
	}
}
