package auth

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/agent/api"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

// testCluster is a cluster's state with its sealed keys, and the cluster key.
type testCluster struct {
	t     *testing.T
	store *fsm.Store
	key   []byte
	index uint64
	ahead int64 // offset of the clock, in ms
}

func newTestCluster(t *testing.T) *testCluster {
	r := &testCluster{t: t, store: fsm.NewStore(), key: pki.NewSealKey()}
	c, err := NewCluster(r.key, time.Now().UnixMilli(), "root on n1")
	if err != nil {
		t.Fatal(err)
	}
	r.mustApply(c)
	return r
}

func (tc *testCluster) mustApply(c fsm.Command) {
	tc.t.Helper()
	if err := tc.apply(c); err != nil {
		tc.t.Fatalf("%T: %v", c, err)
	}
}

func (tc *testCluster) apply(c fsm.Command) error {
	tc.t.Helper()
	tc.index++
	data, err := fsm.Encode(time.Now().UnixMilli()+tc.ahead, c)
	if err != nil {
		tc.t.Fatal(err)
	}
	err, _ = tc.store.Apply(tc.index, 1, data).(error)
	return err
}

// addNode admits a node and returns its credentials.
func (tc *testCluster) addNode(id string) *Manager {
	tc.t.Helper()
	f := openDir(tc.t, tc.t.TempDir()+"/"+id)
	tc.t.Cleanup(func() { f.Close() })
	m := NewManager(id, f, tc.store.View, slog.New(slog.DiscardHandler))
	m.jitter = 0
	m.clusterSecret = tc.key
	key, err := f.NodeKey()
	if err != nil {
		tc.t.Fatal(err)
	}
	ip := "10.0.0." + id[1:]
	tc.mustApply(fsm.PutNode{Node: fsm.Node{ID: id, Addr: ip, RaftAddr: ip + ":1", APIAddr: ip + ":2", Key: digestOf(tc.t, key)}})
	v := tc.store.View()
	cert, err := m.Sign(v, pki.Identity{Cluster: v.ClusterID, Node: id}, key.Public(), pki.NodeCertLifetime)
	if err != nil {
		tc.t.Fatal(err)
	}
	cas, err := Authorities(v)
	if err != nil {
		tc.t.Fatal(err)
	}
	c, err := pki.Credentials{Cluster: v.ClusterID, Key: key, Cert: cert, CAs: cas}.Complete()
	if err != nil {
		tc.t.Fatal(err)
	}
	gossip, err := m.UnsealGossipKeys(v)
	if err != nil {
		tc.t.Fatal(err)
	}
	m.SetCredentials(c, tc.key, gossip)
	return m
}

func digestOf(t *testing.T, key *ecdsa.PrivateKey) string {
	t.Helper()
	d, err := pki.KeyDigest(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// All certificates here are valid.
func TestAccessFollowsTheState(t *testing.T) {
	r := newTestCluster(t)
	n1 := r.addNode("n1")
	r.addNode("n2")
	r.addNode("n3")
	r.addNode("n4")
	r.addNode("n5")
	r.addNode("n6")
	v := r.store.View()
	key := func(id string) string { n, _ := v.Node(id); return n.Key }
	seen := func(id string) uint64 { n, _ := r.store.View().Node(id); return n.Index }
	k2, k3, k4, k5, k6 := key("n2"), key("n3"), key("n4"), key("n5"), key("n6")
	r.mustApply(fsm.SetNodeStatus{ID: "n3", Seen: seen("n3"), Status: fsm.NodeLeft})
	r.mustApply(fsm.SetNodeStatus{ID: "n4", Seen: seen("n4"), Status: fsm.NodeLeft, Revoke: true})
	r.mustApply(fsm.RemoveNode{ID: "n4"})
	r.mustApply(fsm.SetNodeStatus{ID: "n5", Seen: seen("n5"), Status: fsm.NodeLeft, Revoke: true})
	r.mustApply(fsm.SetNodeStatus{ID: "n6", Seen: seen("n6"), Status: fsm.NodeDraining})
	r.mustApply(fsm.SetNodeStatus{ID: "n6", Seen: seen("n6"), Status: fsm.NodeLeft})
	r.mustApply(fsm.Grant{User: fsm.User{Name: "bob", Role: fsm.RoleRead, Key: "kb"}})
	for name, c := range map[string]struct {
		who  pki.Identity
		want error // nil if accepted
		api  error // the error for an API request
	}{
		"a node":                           {pki.Identity{Node: "n2", Key: k2}, nil, nil},
		"an unknown node":                  {pki.Identity{Node: "n9", Key: "k9"}, nil, api.ErrForbidden},
		"one with another key":             {pki.Identity{Node: "n2", Key: "k9"}, nil, api.ErrForbidden},
		"one that has left":                {pki.Identity{Node: "n3", Key: k3}, api.ErrLeft, api.ErrLeft},
		"one that was asked to leave":      {pki.Identity{Node: "n6", Key: k6}, api.ErrRemoved, api.ErrRemoved},
		"one that rejoined with a new key": {pki.Identity{Node: "n3", Key: "k9"}, nil, api.ErrForbidden},
		"one that was removed":             {pki.Identity{Node: "n4", Key: k4}, api.ErrRemoved, api.ErrRemoved},
		"one removed with containers left": {pki.Identity{Node: "n5", Key: k5}, api.ErrRemoved, api.ErrRemoved},
		"the same by another name":         {pki.Identity{Node: "n7", Key: k4}, api.ErrRemoved, api.ErrRemoved},
		"a user":                           {pki.Identity{User: "bob", Key: "kb"}, nil, nil},
		"a user with an old bundle":        {pki.Identity{User: "bob", Key: "ka"}, api.ErrRemoved, api.ErrRemoved},
		"an unknown user":                  {pki.Identity{User: "eve", Key: "ke"}, api.ErrRemoved, api.ErrRemoved},
	} {
		if err := n1.CheckRevoked(c.who); !errors.Is(err, c.want) || c.want == nil && err != nil {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
		if err := n1.checkMember(c.who); c.who.Node != "" && (!errors.Is(err, c.api) || c.api == nil && err != nil) {
			t.Errorf("%s: %v, want %v", name, err, c.api)
		}
	}
	// A node that has left rejoins with a new key.
	r.mustApply(fsm.PutNode{Node: fsm.Node{ID: "n3", Addr: "10.0.0.3", RaftAddr: "10.0.0.3:1", APIAddr: "10.0.0.3:2", Key: "k9"}})
	if err := n1.CheckRevoked(pki.Identity{User: "eve"}); !strings.Contains(err.Error(), "--project") {
		t.Errorf("error = %v, want advice that keeps a scope", err)
	}
	if err := n1.CheckRevoked(pki.Identity{Node: "n3", Key: k3}); !errors.Is(err, api.ErrLeft) {
		t.Errorf("with the key before: %v", err)
	}
	if err := n1.checkMember(pki.Identity{Node: "n3", Key: "k9"}); err != nil {
		t.Error(err)
	}
	if err := n1.checkNode(pki.Identity{User: "bob", Key: "kb"}); err == nil {
		t.Error("a user may connect to Raft")
	}
}

// handshake runs a TLS handshake between two nodes over a pipe.
func handshake(a, b *Manager) error {
	left, right := net.Pipe()
	defer left.Close()
	defer right.Close()
	ended := make(chan error, 1)
	go func() {
		s := tls.Server(right, b.live.Server(false, b.checkNode))
		_, err := s.Write([]byte("x")) // with TLS 1.3 the client's certificate is read here
		ended <- err
	}()
	c := tls.Client(left, a.live.Client(b.id, a.checkNode))
	_, err := c.Read(make([]byte, 1))
	left.Close()
	return errors.Join(err, <-ended)
}

func TestKeysAreKeptWhenSyncFails(t *testing.T) {
	r := newTestCluster(t)
	n := r.addNode("n1")
	ignoreGossip := func([][]byte) error { return nil }
	n.syncKeys(time.Now(), ignoreGossip)
	if _, _, syncErr := n.SyncStatus(); syncErr != nil {
		t.Fatal(syncErr)
	}
	before := n.live.Get()
	a, err := NewAuthority(r.store.View().ClusterID, pki.NewSealKey()) // sealed with another cluster key
	if err != nil {
		t.Fatal(err)
	}
	r.mustApply(fsm.AddAuthority{Seen: r.store.View().Trust.Index, Authority: a})
	n.syncKeys(time.Now(), ignoreGossip)
	r.mustApply(fsm.SetSigner{Seen: r.store.View().Trust.Index, Digest: a.Digest})
	n.syncKeys(time.Now(), ignoreGossip)
	synced, _, syncErr := n.SyncStatus()
	if syncErr == nil || !strings.Contains(syncErr.Error(), "cluster.key") || synced == r.store.View().Trust.Index || n.live.Get().Issuer() != before.Issuer() {
		t.Errorf("followed %d, %v", synced, syncErr)
	}
	registry := prometheus.NewRegistry()
	if _, err := n.RegisterMetrics(registry); err != nil || readGauges(t, registry)["orch_trust_behind"] != 1 {
		t.Errorf("metrics: %v, %v", readGauges(t, registry), err)
	}
	if err := handshake(n, n); err != nil {
		t.Errorf("the old credentials no longer work: %v", err)
	}
}

// Only the connections of the revoked node and user are closed.
func TestRevokedConnectionsAreClosed(t *testing.T) {
	r := newTestCluster(t)
	n1, n2, n3 := r.addNode("n1"), r.addNode("n2"), r.addNode("n3")
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	r.mustApply(fsm.Grant{User: fsm.User{Name: "bob", Role: fsm.RoleRead, Key: digestOf(t, key)}})
	v := r.store.View()
	cert, err := n1.Sign(v, pki.Identity{Cluster: v.ClusterID, User: "bob"}, key.Public(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	bob := NewManager("bob", n2.dir, func() *fsm.State { return &fsm.State{} }, n1.log)
	bob.KnownNodes = n1.KnownNodes
	creds, err := pki.Credentials{Cluster: v.ClusterID, Key: key, Cert: cert, CAs: n1.live.Get().CAs}.Complete()
	if err != nil {
		t.Fatal(err)
	}
	bob.live.Set(creds)

	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := pki.Listen(raw, n1.live.Server(false, n1.CheckRevoked), n1.conns, nil)
	defer l.Close()
	ctx, cancel := context.WithCancel(t.Context())
	runDone := make(chan error, 1)
	go func() { runDone <- n1.Run(ctx, r.store.Subscribe, func([][]byte) error { return nil }) }()
	defer func() {
		cancel()
		if err := <-runDone; err != nil {
			t.Error(err)
		}
	}()
	dial := func(from *Manager) net.Conn {
		t.Helper()
		c, err := from.Dial(t.Context(), raw.Addr().String(), "n1")
		if err != nil {
			t.Fatal(err)
		}
		other, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close(); other.Close() })
		return c
	}
	removed, user, stays := dial(n2), dial(bob), dial(n3)
	r.mustApply(fsm.RemoveNode{ID: "n2"})
	r.mustApply(fsm.Revoke{Name: "bob"})
	for name, c := range map[string]net.Conn{"the removed node": removed, "the revoked user": user} {
		c.SetReadDeadline(time.Now().Add(20 * time.Second))
		if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s is still connected: %v", name, err)
		}
	}
	stays.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if _, err := stays.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("n3 was cut off too: %v", err)
	}
	if c, err := n2.Dial(t.Context(), raw.Addr().String(), "n1"); err == nil {
		c.SetReadDeadline(time.Now().Add(20 * time.Second))
		if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the removed node was accepted again: %v", err)
		}
		c.Close()
	}
	// A connection to another node than the expected one fails.
	if c, err := n3.Dial(t.Context(), raw.Addr().String(), "n2"); !errors.Is(err, pki.ErrUntrusted) {
		t.Errorf("n1 in the place of n2: %v", err)
		if c != nil {
			c.Close()
		}
	}
}

func openDir(t *testing.T, dir string) *datadir.Dir {
	t.Helper()
	f, err := datadir.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}
