package membership

import (
	"bytes"
	"testing"
	"testing/synctest"

	"orch/scripts/testkit/testutil"
)

// Keys are rotated in three steps while gossip runs: all nodes accept the new key, then they
// encrypt with it, and then they drop the old one. No member is lost, and a node that has only the
// old key cannot join.
func TestKeyRotationLosesNoMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, fresh := bytes.Repeat([]byte{7}, 32), bytes.Repeat([]byte{9}, 32)
		c, nodes := startThreeNodes(t, func(cfg *Config) { cfg.Keys = [][]byte{old} })
		all := func() bool {
			for _, n := range nodes {
				for _, m := range n.Members() {
					if m.Status != Alive {
						return false
					}
				}
				if len(n.Members()) != 3 {
					return false
				}
			}
			return true
		}
		for _, step := range [][][]byte{{old, fresh}, {fresh, old}, {fresh}} {
			for _, n := range nodes {
				if err := n.SetKeys(step); err != nil {
					t.Fatal(err)
				}
			}
			// A metadata change is gossiped with the current key.
			if err := nodes[0].SetMeta(Meta{API: "a", Version: string(step[0][:1]) + string(rune('0'+len(step)))}); err != nil {
				t.Fatal(err)
			}
			want := string(step[0][:1]) + string(rune('0'+len(step)))
			testutil.WaitFor(t, "the other nodes receive the new metadata", func() bool {
				return nodes[1].member("a").Meta.Version == want && nodes[2].member("a").Meta.Version == want && all()
			})
		}
		late := c.config("late", "127.0.0.7")
		late.Keys = [][]byte{old}
		outsider := c.start(late)
		testutil.WaitFor(t, "the node with the old key fails to join", func() bool { return impairmentOf(outsider) != "" })
		if got := len(outsider.Members()); got != 1 {
			t.Errorf("the node with the old key sees %d members, want 1", got)
		}
		for _, bad := range [][][]byte{nil, {[]byte("short")}} {
			if err := nodes[0].SetKeys(bad); err == nil {
				t.Errorf("SetKeys(%q) succeeded, want an error", bad)
			}
		}
		plain, err := New(c.config("plain", "127.0.0.8"))
		if err != nil {
			t.Fatal(err)
		}
		if err := plain.SetKeys([][]byte{old}); err == nil {
			t.Error("SetKeys succeeded on unencrypted gossip, want an error")
		}
	})
}
