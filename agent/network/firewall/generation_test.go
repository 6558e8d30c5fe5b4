package firewall

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// useCountingIptables puts one backend of iptables first in $PATH, and returns a function that
// counts its listings.
func useCountingIptables(t *testing.T, kind string) func() int {
	t.Helper()
	dir := t.TempDir()
	for _, verb := range []string{"", "-save", "-restore"} {
		program, err := exec.LookPath("iptables-" + kind + verb)
		if err != nil {
			testutil.Missing(t, "%v", err)
		}
		script := fmt.Sprintf("#!/bin/sh\necho >>\"$0.runs\"\nexec %s \"$@\"\n", program)
		if err := os.WriteFile(filepath.Join(dir, "iptables"+verb), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return func() int {
		runs, _ := os.ReadFile(filepath.Join(dir, "iptables-save.runs"))
		return len(runs)
	}
}

// With the nftables backend, the rules are listed only after a change, and the next check repairs
// them. With the legacy backend, every check lists them.
func TestRulesAreListedOnlyAfterAChange(t *testing.T) {
	for _, kind := range []string{"nft", "legacy"} {
		t.Run(kind, func(t *testing.T) {
			network := newTestNetwork(t)
			listings := useCountingIptables(t, kind)
			if err := network.runIn("node", func() error { _, err := runCommand("", "iptables", "-N", "OTHERS"); return err }); err != nil {
				testutil.NotApplicable(t, "this kernel lacks the backend: %v", err)
			}
			f := testFirewall(t, func(c *Config) { c.Address = netip.MustParseAddr(nodeAddr) })
			peers := parseAddrs(nodeAddr)
			reconcileTimes := func(n int) (listed int) {
				before := listings()
				network.mustRunIn("node", func() error {
					for range n {
						f.reconcile(t.Context(), f.desired(func() []netip.Addr { return peers }))
					}
					return nil
				})
				return listings() - before
			}
			reconcileTimes(2)
			correct, want := network.listFilterTable(), 2*(maxSkippedListings+1)
			if strings.Contains(correct, "(nf_tables)") {
				want = 2
			}
			if got := reconcileTimes(2 * (maxSkippedListings + 1)); got != want {
				t.Errorf("%d listings without a change, want %d", got, want)
			}
			network.run("node", "", "iptables", "-F", f.Chain())
			if reconcileTimes(1); withoutCounters(network.listFilterTable()) != withoutCounters(correct) {
				t.Errorf("after a flush:\n%s\nwant:\n%s", network.listFilterTable(), correct)
			}
			reconcileTimes(2)
			peers = parseAddrs(nodeAddr, neighborAddrs["peer"])
			if reconcileTimes(1); !strings.Contains(network.listFilterTable(), neighborAddrs["peer"]) {
				t.Errorf("the new peer is not allowed:\n%s", network.listFilterTable())
			}
		})
	}
}
