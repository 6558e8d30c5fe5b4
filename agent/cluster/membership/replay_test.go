package membership

import (
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/testutil"
)

// Replaying the captured packets of a dead node must neither revive it nor disturb the others.
func TestReplayedPacketsDoNotReviveDeadNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := make([]byte, 32)
		key[0] = 1
		c := newCluster(t)
		captured := make(chan []byte, 60)
		c.network.OnPacket(func(_, to netip.AddrPort, payload []byte) {
			if to.Addr().String() == "127.0.0.1" && len(captured) < cap(captured) { // sent to a
				captured <- payload
			}
		})
		n := c.startThree(func(cfg *Config) { cfg.Keys = [][]byte{key} })
		testutil.WaitFor(t, "enough packets are captured", func() bool { return len(captured) == cap(captured) })
		c.network.OnPacket(nil)
		close(captured)
		var packets [][]byte
		for p := range captured {
			packets = append(packets, p)
		}

		n[2].kill(t)
		testutil.WaitFor(t, "c is dead", func() bool { return n[0].member("c").Status == Dead && n[1].member("c").Status == Dead })
		replayer, err := c.network.Host("127.0.0.66").ListenPacket("127.0.0.66:0")
		if err != nil {
			t.Fatal(err)
		}
		defer replayer.Close()
		target := net.UDPAddrFromAddrPort(netip.MustParseAddrPort(n[0].Addr()))
		for range 20 {
			for _, p := range packets {
				if _, err := replayer.WriteTo(p, target); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(n[0].cfg.Timings.GossipInterval) // the packets are processed
			for _, node := range n[:2] {
				if s := node.member("c").Status; s != Dead {
					t.Fatalf("%s sees c as %s, want dead", node.cfg.ID, s)
				}
			}
		}
		// New updates still spread.
		if err := n[0].SetMeta(Meta{Version: "after"}); err != nil {
			t.Fatal(err)
		}
		testutil.WaitFor(t, "b receives the new metadata", func() bool { return n[1].member("a").Meta.Version == "after" })
		for _, node := range n[:2] {
			if got, want := formatStatuses(node.table), "a=alive b=alive c=dead"; got != want {
				t.Errorf("%s sees %s, want %s", node.cfg.ID, got, want)
			}
		}
	})
}
