package fsm

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// clusterWithCA returns a one-node cluster with a CA and a join token that has two uses.
func clusterWithCA(t testing.TB) *State {
	t.Helper()
	s := mustApply(t, &State{Stamp: 1_000_000}, InitCluster{ClusterID: "c1", By: "root on n1",
		Authority: &Authority{Digest: "ca1", Cert: []byte{1}, Key: []byte{2}}, Gossip: &GossipKey{ID: "g1", Key: []byte{3}},
		Token: &JoinToken{Digest: "t1", Secret: []byte{4}, Expires: 2_000_000, Uses: 2}})
	return mustApply(t, s, PutNode{Node: nodeWithKey("n1", "k1")})
}

func nodeWithKey(id, key string) Node {
	ip := "10.0.0." + id[1:]
	return Node{ID: id, Addr: ip, RaftAddr: ip + ":7481", APIAddr: ip + ":7480", Key: key}
}

func wantRefusal(t *testing.T, s *State, c Command, want error, text string) {
	t.Helper()
	_, _, err := Apply(s, s.Applied+1, 1, s.Stamp, c)
	if !errors.Is(err, want) || !strings.Contains(fmt.Sprint(err), text) {
		t.Errorf("%+v: %v; want %v with %q", c, err, want, text)
	}
}

// A join costs one use however often it is repeated, and a node ID is bound to its key.
func TestAdmit(t *testing.T) {
	s := clusterWithCA(t)
	if by := s.Events[0].By; by != "root on n1" {
		t.Errorf("the cluster was made by %q", by)
	}
	wantRefusal(t, s, Admit{Node: nodeWithKey("n2", "k2"), Token: "other"}, ErrRefused, "token show")
	wantRefusal(t, s, Admit{Node: nodeWithKey("n2", ""), Token: "t1"}, ErrOutOfRange, "no key")
	for range 3 {
		s = mustApply(t, s, Admit{Node: nodeWithKey("n2", "k2"), Token: "t1"})
	}
	if s.Trust.Token.Uses != 1 {
		t.Errorf("%d uses are left", s.Trust.Token.Uses)
	}
	wantRefusal(t, s, Admit{Node: nodeWithKey("n2", "k9"), Token: "t1"}, ErrExists, "orchctl node rm n2")
	s = mustApply(t, s, Admit{Node: nodeWithKey("n3", "k3"), Token: "t1"})
	wantRefusal(t, s, Admit{Node: nodeWithKey("n4", "k4"), Token: "t1"}, ErrRefused, "no uses left")
	s = mustApply(t, s, Admit{Node: nodeWithKey("n3", "k3"), Token: "t1"}) // interrupted and repeated
	s = mustApply(t, s, PutToken{Token: JoinToken{Digest: "t2", Secret: []byte{5}, Expires: s.Stamp + 3500, Uses: 9}, By: "alice"})
	if e := lastEvent(s); e.Kind != "token-made" || e.By != "alice" {
		t.Errorf("last event = %+v, want token-made by alice", e)
	}
	wantRefusal(t, s, Admit{Node: nodeWithKey("n4", "k4"), Token: "t1"}, ErrRefused, "invalid join token")
	s = mustApply(t, s, Admit{Node: nodeWithKey("n4", "k4"), Token: "t2"})
	s = mustApply(t, s, PutToken{Token: JoinToken{Digest: "t2", Secret: []byte{5}, Expires: s.Stamp + 3500, Uses: 9}})
	if s.Trust.Token.Uses != 8 {
		t.Errorf("the same token again has %d uses", s.Trust.Token.Uses)
	}
	s = mustApply(t, s, Note{What: "time goes by"})
	wantRefusal(t, s, Admit{Node: nodeWithKey("n5", "k5"), Token: "t2"}, ErrRefused, "expired")
}

// The key of a removed node stays revoked, and its ID can be reused.
func TestRemovedNodeKeyIsRevoked(t *testing.T) {
	s := mustApply(t, clusterWithCA(t), Admit{Node: nodeWithKey("n2", "k2"), Token: "t1"})
	n, _ := s.Node("n2")
	removed := mustApply(t, s, SetNodeStatus{ID: "n2", Seen: n.Index, Status: NodeLeft, Revoke: true, By: "alice"})
	gone := mustApply(t, s, RemoveNode{ID: "n2", By: "alice"})
	for _, s := range []*State{removed, gone} {
		if !s.Trust.IsRevoked("k2") || lastEvent(s).By != "alice" {
			t.Errorf("%+v, %+v", s.Trust.Revoked, lastEvent(s))
		}
		wantRefusal(t, s, Admit{Node: nodeWithKey("n2", "k2"), Token: "t1"}, ErrRefused, "removed")
		s = mustApply(t, s, Admit{Node: nodeWithKey("n2", "k9"), Token: "t1"})
		if n, _ := s.Node("n2"); n.Key != "k9" || n.Status != NodeAlive {
			t.Errorf("node = %+v, want it alive with the new key", n)
		}
		old := nodeWithKey("n2", "k2")
		old.Version = "2"
		wantRefusal(t, s, PutNode{Node: old}, ErrRefused, "is revoked")
	}
}

// The key stays revoked when the node rejoins with a new one or is removed, and a delayed command
// does not restore it.
func TestKeyIsRevokedWhenNodeLeaves(t *testing.T) {
	s := mustApply(t, clusterWithCA(t), Admit{Node: nodeWithKey("n2", "k2"), Token: "t1"})
	n, _ := s.Node("n2")
	lost := mustApply(t, s, SetNodeStatus{ID: "n2", Seen: n.Index, Status: NodeLeft})
	if r, ok := lost.Trust.Revocation("k2"); !ok || !r.Left || !r.Lost {
		t.Errorf("it was lost: %+v, %v", r, ok)
	}
	s = mustApply(t, s, SetNodeStatus{ID: "n2", Seen: n.Index, Status: NodeDraining})
	s = mustApply(t, s, SetNodeStatus{ID: "n2", Seen: s.Applied, Status: NodeLeft})
	if r, ok := s.Trust.Revocation("k2"); !ok || !r.Left || r.Lost || r.At() != s.Stamp {
		t.Errorf("after leaving on request: %+v, %v", r, ok)
	}
	died := mustApply(t, mustApply(t, lost, PutNode{Node: nodeWithKey("n3", "k3")}), SetNodeStatus{ID: "n3", Seen: lost.Applied + 1, Status: NodeDraining})
	for _, status := range []NodeStatus{NodeDead, NodeLeft} {
		died = mustApply(t, died, SetNodeStatus{ID: "n3", Seen: died.Applied, Status: status})
	}
	if r, ok := died.Trust.Revocation("k3"); !ok || !r.Left || r.Lost {
		t.Errorf("after dying while leaving: %+v, %v", r, ok)
	}
	wantRefusal(t, s, PutNode{Node: nodeWithKey("n2", "k2")}, ErrRefused, "is revoked")
	wantRefusal(t, s, PutNode{Node: nodeWithKey("n2", "")}, ErrRefused, "is revoked")
	wantRefusal(t, s, PutNode{Node: nodeWithKey("n9", "k2")}, ErrRefused, "is revoked")
	wantRefusal(t, s, Admit{Node: nodeWithKey("n2", "k2"), Token: "t1"}, ErrRefused, "has left")
	rejoined := mustApply(t, s, Admit{Node: nodeWithKey("n2", "k9"), Token: "t1"})
	if !rejoined.Trust.IsRevoked("k2") || rejoined.Trust.IsRevoked("k9") {
		t.Errorf("revocations = %+v, want k2 but not k9", rejoined.Trust.Revoked)
	}
	gone := mustApply(t, s, RemoveNode{ID: "n2"})
	if r, ok := gone.Trust.Revocation("k2"); !ok || r.Left {
		t.Errorf("after its removal: %+v, %v", r, ok)
	}
	// A state in which a node left without its key being revoked.
	kept := *s
	kept.Trust.Revoked = nil
	if s := mustApply(t, &kept, PutNode{Node: nodeWithKey("n2", "k9")}); !s.Trust.IsRevoked("k2") {
		t.Error("the replaced key is not revoked")
	}
}

// A revocation does not expire with time, because a disconnected node can renew its own
// certificate. The list is bounded.
func TestRevocationLastsAsLongAsItsCA(t *testing.T) {
	const day = 24 * 3600 * 1000
	s := mustApply(t, clusterWithCA(t), Admit{Node: nodeWithKey("n2", "k2"), Token: "t1"})
	s = mustApply(t, s, RemoveNode{ID: "n2"})
	at := func(days int64, c Command) {
		t.Helper()
		next, _, err := Apply(s, s.Applied+1, 1, s.Stamp+days*day, c)
		if err != nil {
			t.Fatal(err)
		}
		s = next
	}
	at(101, RemoveNode{ID: "n1"})
	if !s.Trust.IsRevoked("k2") {
		t.Error("the key is no longer revoked after 101 days")
	}
	at(1, AddAuthority{Seen: s.Trust.Index, Authority: Authority{Digest: "ca2"}})
	at(0, PutNode{Node: nodeWithKey("n3", "k3")})
	at(1, RemoveNode{ID: "n3"}) // it could have a certificate from the new CA
	at(1, SetSigner{Seen: s.Trust.Index, Digest: "ca2"})
	if len(s.Trust.Revoked) != 3 {
		t.Errorf("while both are trusted: %+v", s.Trust.Revoked)
	}
	at(1, DropAuthority{Seen: s.Trust.Index, Digest: "ca1"})
	if s.Trust.IsRevoked("k1") || s.Trust.IsRevoked("k2") || !s.Trust.IsRevoked("k3") {
		t.Errorf("when the old one is gone: %+v", s.Trust.Revoked)
	}
	// Each command copies all revocations, so only the last ten come from commands.
	for len(s.Trust.Revoked) < MaxRevoked-10 {
		key := fmt.Sprintf("kept%04d", len(s.Trust.Revoked)) // in order
		s.Trust.Revoked = append(s.Trust.Revoked, Revocation{Key: key, Node: key, Since: s.Stamp})
	}
	for i := range MaxRevoked + 1 {
		id := fmt.Sprint("n", i+10)
		at(0, PutNode{Node: nodeWithKey(id, "key"+id)}) // checked once, below: each check reads all keys
		if len(s.Trust.Revoked) < MaxRevoked {
			at(0, RemoveNode{ID: id})
			continue
		}
		wantRefusal(t, s, RemoveNode{ID: id}, ErrOutOfRange, "orchctl ca rotate")
		break
	}
	if err := Check(s); err != nil || len(s.Trust.Revoked) != MaxRevoked {
		t.Errorf("%d revocations, %v; want MaxRevoked and a valid state", len(s.Trust.Revoked), err)
	}
	old := Revocation{Key: "k", Until: revokedFor + 5}
	if old.At() != 5 {
		t.Errorf("At() = %d, want 5", old.At())
	}
}

func TestGrants(t *testing.T) {
	s := clusterWithCA(t)
	s = mustApply(t, s, Grant{User{Name: "bob", Role: RoleRead, Key: "kb", By: "alice"}})
	since := s.Stamp
	s = mustApply(t, s, Grant{User{Name: "bob", Role: RoleRead, Key: "kb", By: "alice"}})
	if p, ok := s.Trust.User("bob"); !ok || p.Since != since {
		t.Errorf("user = %+v, want Since unchanged", p)
	}
	s = mustApply(t, s, Grant{User{Name: "ann", Role: RoleAdmin, Key: "ka"}})
	wantRefusal(t, s, Grant{User{Name: "eve", Role: "root", Key: "ke"}}, ErrOutOfRange, "read, deploy or admin")
	s = mustApply(t, s, Revoke{Name: "bob", By: "ann"})
	if _, ok := s.Trust.User("bob"); ok || lastEvent(s).By != "ann" {
		t.Errorf("users = %+v, want bob revoked by ann", s.Trust.Users)
	}
	wantRefusal(t, s, Revoke{Name: "bob"}, ErrNoSuchUser, "bob")
	for r, may := range map[Role][]bool{RoleRead: {true, false, false}, RoleDeploy: {true, true, false}, RoleAdmin: {true, true, true}, "": {false, false, false}, "x": {false, false, false}} {
		for i, least := range []Role{RoleRead, RoleDeploy, RoleAdmin} {
			if r.Includes(least) != may[i] {
				t.Errorf("%q includes %q: %v", r, least, !may[i])
			}
		}
	}
}

// A CA must be trusted before it signs, and must stop signing before it is dropped.
func TestCARotationOrder(t *testing.T) {
	s := clusterWithCA(t)
	wantRefusal(t, s, DropAuthority{Seen: s.Trust.Index, Digest: "ca1"}, ErrOutOfRange, "is the signing CA")
	wantRefusal(t, s, SetSigner{Seen: s.Trust.Index, Digest: "ca2"}, ErrOutOfRange, "trusted")
	s = mustApply(t, s, AddAuthority{Seen: s.Trust.Index, Authority: Authority{Digest: "ca2"}, By: "alice"})
	wantRefusal(t, s, AddAuthority{Seen: s.Trust.Index, Authority: Authority{Digest: "ca3"}}, ErrExists, "in progress")
	wantRefusal(t, s, SetSigner{Seen: s.Trust.Index - 1, Digest: "ca2"}, ErrStale, "")
	s = mustApply(t, s, SetSigner{Seen: s.Trust.Index, Digest: "ca2"})
	s = mustApply(t, s, DropAuthority{Seen: s.Trust.Index, Digest: "ca1"})
	s = mustApply(t, s, DropAuthority{Seen: s.Trust.Index, Digest: "ca1"})
	if len(s.Trust.Authorities) != 1 || s.Trust.Signer != "ca2" {
		t.Errorf("trust = %+v, want only ca2", s.Trust)
	}
	wantRefusal(t, s, SetGossipKeys{Seen: s.Trust.Index}, ErrOutOfRange, "key")
	old := s.Trust.Gossip[0]
	s = mustApply(t, s, SetGossipKeys{Seen: s.Trust.Index, Keys: []GossipKey{old, {ID: "g2", Key: []byte{9}}}})
	if g := s.Trust.Gossip; len(g) != 2 || g[0].ID != "g1" || g[0].Since != old.Since || g[1].Since != s.Stamp {
		t.Errorf("gossip keys = %+v, want g1 unchanged and g2 new", g)
	}
}
