package firewall

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// counted has the iptables of one kind be this machine's, and returns how often they have listed.
func counted(t *testing.T, kind string) func() int {
	t.Helper()
	dir := t.TempDir()
	for _, verb := range []string{"", "-save", "-restore"} {
		program, err := exec.LookPath("iptables-" + kind + verb)
		if err != nil {
			t.Skip(err)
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

// TestListsOnlyAfterAChange, and the very next look mends it. Where nftables know nothing of the
// rules, each look lists.
func TestListsOnlyAfterAChange(t *testing.T) {
	for _, kind := range []string{"nft", "legacy"} {
		t.Run(kind, func(t *testing.T) {
			w := newWorld(t)
			listings := counted(t, kind)
			if err := w.try("node", func() error { _, err := command("", "iptables", "-N", "OTHERS"); return err }); err != nil {
				t.Skipf("not in this kernel: %v", err)
			}
			f := testFirewall(t, func(c *Config) { c.Address = netip.MustParseAddr(nodeAddr) })
			peers := addrs(nodeAddr)
			looks := func(n int) (listed int) {
				before := listings()
				w.inside("node", func() error {
					for range n {
						f.reconcile(t.Context(), f.desired(func() []netip.Addr { return peers }))
					}
					return nil
				})
				return listings() - before
			}
			looks(2)
			right, want := w.filter(), 2*(maxSkippedListings+1)
			if strings.Contains(right, "(nf_tables)") {
				want = 2
			}
			if got := looks(2 * (maxSkippedListings + 1)); got != want {
				t.Errorf("%d listings while nothing changes, want %d", got, want)
			}
			w.run("node", "", "iptables", "-F", f.Chain())
			if looks(1); withoutCounts(w.filter()) != withoutCounts(right) {
				t.Errorf("after a flush:\n%s\nwant:\n%s", w.filter(), right)
			}
			looks(2)
			peers = addrs(nodeAddr, around["peer"])
			if looks(1); !strings.Contains(w.filter(), around["peer"]) {
				t.Errorf("a new peer is not let in:\n%s", w.filter())
			}
		})
	}
}
