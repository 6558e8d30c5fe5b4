package auth

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/control"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

// A node that was removed or has left still knows the gossip key, so the key must change.
func TestGossipKeyRotatesAfterANodeLeaves(t *testing.T) {
	r := newTestCluster(t)
	for _, id := range []string{"n1", "n2", "n3"} {
		r.addNode(id)
	}
	x := control.Keys{Now: time.Now().UnixMilli(), TrustIndexes: map[string]uint64{}, NewKey: func() (fsm.GossipKey, error) { return NewGossipKey(r.key) }}
	plan := func() fsm.Command {
		t.Helper()
		for _, n := range r.store.View().Nodes {
			x.TrustIndexes[n.ID] = r.store.View().Trust.Index
		}
		c, _, err := x.Plan(r.store.View())
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	seen := func(id string) uint64 { n, _ := r.store.View().Node(id); return n.Index }
	r.mustApply(fsm.SetNodeStatus{ID: "n2", Seen: seen("n2"), Status: fsm.NodeLeft})
	if c := plan(); c != nil {
		t.Errorf("rotated for a lost node, which must still learn that it has left: %+v", c)
	}
	r.mustApply(fsm.SetNodeStatus{ID: "n3", Seen: seen("n3"), Status: fsm.NodeDraining})
	for _, gone := range []fsm.Command{fsm.RemoveNode{ID: "n2"}, fsm.SetNodeStatus{ID: "n3", Seen: seen("n3"), Status: fsm.NodeLeft}} {
		r.mustApply(gone)
		r.ahead += 1000 // the leader checks once a second
		for _, want := range []int{2, 2, 1} {
			c := plan()
			if c == nil {
				t.Fatalf("%T: the gossip key was not rotated", gone)
			}
			r.mustApply(c)
			if got := len(r.store.View().Trust.Gossip); got != want {
				t.Errorf("%d gossip keys, want %d", got, want)
			}
		}
		if c := plan(); c != nil {
			t.Errorf("the rotation did not finish: %+v", c)
		}
	}
}

// Without a restart, certificates are renewed, the gossip key is rotated, and the CA is rotated
// once a year. Two nodes can connect on every day.
func TestKeysRotateForThreeYears(t *testing.T) {
	testutil.SlowTier(t)
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		nodes := []*Manager{r.addNode("n1"), r.addNode("n2"), r.addNode("n3")}
		ctx, cancel := context.WithCancel(context.Background())
		defer synctest.Wait()
		defer cancel()
		for _, n := range nodes {
			go n.Run(ctx, r.store.Subscribe, func([][]byte) error { return nil })
		}
		certs, cas, gossip := map[string]bool{}, map[string]bool{}, map[string]bool{}
		for day := range 3 * 365 {
			if day%365 == 200 {
				a, err := NewAuthority(r.store.View().ClusterID, r.key)
				if err != nil {
					t.Fatal(err)
				}
				r.mustApply(fsm.AddAuthority{Seen: r.store.View().Trust.Index, Authority: a})
			}
			for range 8 { // the leader, once a second
				time.Sleep(time.Second)
				synctest.Wait()
				x := control.Keys{Now: time.Now().UnixMilli(), TrustIndexes: map[string]uint64{}, NewKey: func() (fsm.GossipKey, error) { return NewGossipKey(r.key) }}
				for _, n := range nodes {
					x.TrustIndexes[n.id], _, _ = n.SyncStatus()
				}
				c, _, err := x.Plan(r.store.View())
				if err != nil {
					t.Fatal(err)
				}
				if c != nil {
					r.mustApply(c)
				}
				if err := handshake(nodes[day%3], nodes[(day+1)%3]); err != nil {
					t.Fatalf("day %d: %v", day, err)
				}
				if c == nil {
					break
				}
			}
			for _, n := range nodes {
				if _, _, syncErr := n.SyncStatus(); syncErr != nil {
					t.Fatalf("day %d: %s: %v", day, n.id, syncErr)
				}
			}
			c := nodes[0].live.Get()
			certs[c.Cert.SerialNumber.String()], cas[c.Issuer()] = true, true
			gossip[r.store.View().Trust.Gossip[0].ID] = true
			time.Sleep(24 * time.Hour)
		}
		if len(certs) < 18 || len(certs) > 24 || len(cas) != 4 || len(gossip) < 30 || len(gossip) > 38 {
			t.Errorf("%d certificates, %d CAs, %d gossip keys in three years", len(certs), len(cas), len(gossip))
		}
		v := r.store.View()
		if len(v.Trust.Authorities) != 1 || len(v.Trust.Gossip) != 1 {
			t.Errorf("left over: %d CAs, %d gossip keys", len(v.Trust.Authorities), len(v.Trust.Gossip))
		}
		again, err := nodes[0].dir.Credentials(v.ClusterID) // what a restart would find
		if err != nil || !again.Cert.Equal(nodes[0].live.Get().Cert) || again.Issuer() != v.Trust.Signer {
			t.Errorf("on disk: %v", err)
		}
		keys, err := nodes[0].dir.GossipKeys()
		if err != nil || len(keys) != 1 || !bytes.Equal(keys[0], nodes[0].GossipKeys()[0]) {
			t.Errorf("gossip keys on disk: %d, %v", len(keys), err)
		}
	})
}

// A rotation also waits for dead nodes.
func TestRotationWaitsForEveryNode(t *testing.T) {
	r := newTestCluster(t)
	r.addNode("n1")
	r.addNode("n2")
	x := control.Keys{Now: time.Now().UnixMilli(), TrustIndexes: map[string]uint64{}, NewKey: func() (fsm.GossipKey, error) { return NewGossipKey(r.key) }}
	plan := func() (fsm.Command, string) {
		t.Helper()
		c, waits, err := x.Plan(r.store.View())
		if err != nil {
			t.Fatal(err)
		}
		return c, waits
	}
	all := func() {
		for _, n := range r.store.View().Nodes {
			x.TrustIndexes[n.ID] = r.store.View().Trust.Index
		}
	}
	if c, waits := plan(); c != nil || waits != "" {
		t.Errorf("at rest: %+v, %q", c, waits)
	}
	a, err := NewAuthority(r.store.View().ClusterID, r.key)
	if err != nil {
		t.Fatal(err)
	}
	old := r.store.View().Trust.Signer
	r.mustApply(fsm.AddAuthority{Seen: r.store.View().Trust.Index, Authority: a})
	n2, _ := r.store.View().Node("n2")
	r.mustApply(fsm.SetNodeStatus{ID: "n2", Seen: n2.Index, Status: fsm.NodeDead})
	x.TrustIndexes["n1"] = r.store.View().Trust.Index
	if c, waits := plan(); c != nil || !strings.Contains(waits, "node n2 (dead)") || !strings.Contains(waits, "orchctl node rm") {
		t.Errorf("n2 is behind: %+v, %q", c, waits)
	}
	all()
	for _, want := range []fsm.Command{fsm.SetSigner{Digest: a.Digest}, fsm.DropAuthority{Digest: old}} {
		c, waits := plan()
		if c == nil || c.Kind() != want.Kind() {
			t.Fatalf("%+v, %q, want %T", c, waits, want)
		}
		r.mustApply(c)
		if c, _ := plan(); c != nil && c.Kind() != fsm.KindSetGossipKeys {
			t.Errorf("the rotation continued before all nodes had synced: %+v", c)
		}
		all()
	}
	if c, _ := plan(); c != nil {
		t.Errorf("the rotation did not finish: %+v", c)
	}
}
