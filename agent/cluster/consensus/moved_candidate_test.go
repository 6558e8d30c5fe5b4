package consensus

import (
	"testing"
	"testing/synctest"
	"time"
)

// The two running nodes cannot tell whether the moved one's original has a quorum with the third.
func TestMovedNodeIsElectedOnlyIfAllowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		moved := c.leader()
		missing := c.others(moved)[0]
		missing.close(t)
		c.propose("before", missing)
		moved.close(t)
		moved.cfg.Addr = "10.0.2.1:7481"
		c.reopen(moved)
		time.Sleep(10 * time.Second)
		if id, _ := moved.Leader(); id != "" {
			t.Fatalf("leader = %s, want none", id)
		}
		moved.AllowMovedCandidate(true)
		c.propose("allowed", missing)
	})
}

func TestOnlyAnotherIPAddressIsMove(t *testing.T) {
	for _, tc := range []struct {
		configured, present string
		want                bool
	}{
		{"10.0.0.1:7481", "10.0.0.2:7481", true},
		{"[fd00::1]:7481", "[fd00::2]:7481", true},
		{"10.0.0.1:7481", "10.0.0.1:9481", false},
		{"[FD00:0::1]:7481", "[fd00::1]:7481", false},
		{"[fe80::1%2]:7481", "[fe80::1%eth0]:7481", false},
		{"[::ffff:10.0.0.1]:7481", "10.0.0.1:7481", false},
		{"localhost:7481", "127.0.0.1:7481", false},
		{"0.0.0.0:7481", "[::]:7481", false},
	} {
		if got := (Member{Addr: tc.configured}).HasMovedTo(tc.present); got != tc.want {
			t.Errorf("moved from %s to %s = %v, want %v", tc.configured, tc.present, got, tc.want)
		}
	}
}
