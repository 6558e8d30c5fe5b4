package auth

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

// forgeNode returns credentials, signed by the real CA, for a node that is not in the state.
func (tc *testCluster) forgeNode(id string) *Manager {
	tc.t.Helper()
	v := tc.store.View()
	key, err := pki.NewKey()
	if err != nil {
		tc.t.Fatal(err)
	}
	out := NewManager(id, nil, func() *fsm.State { return &fsm.State{} }, nil)
	out.clusterSecret = tc.key
	cert, err := out.Sign(v, pki.Identity{Cluster: v.ClusterID, Node: id}, key.Public(), pki.NodeCertLifetime)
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
	out.live.Set(c)
	return out
}

// listen starts a listener for a node, and keeps the node in sync with the state.
func (tc *testCluster) listen(n *Manager, check pki.Check) *pki.Listener {
	tc.t.Helper()
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tc.t.Fatal(err)
	}
	l := pki.Listen(raw, n.live.Server(false, check), n.conns, nil)
	ctx, cancel := context.WithCancel(context.Background())
	runDone, acceptDone := make(chan error, 1), make(chan struct{})
	go func() { runDone <- n.Run(ctx, tc.store.Subscribe, func([][]byte) error { return nil }) }()
	go func() {
		defer close(acceptDone)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			c.Write([]byte("x")) // shows the client that it was accepted
			tc.t.Cleanup(func() { c.Close() })
		}
	}()
	tc.t.Cleanup(func() {
		cancel()
		l.Close()
		<-acceptDone
		if err := <-runDone; err != nil {
			tc.t.Error(err)
		}
	})
	return l
}

// tryConnect returns a connection, and whether the listener accepted it.
func tryConnect(t *testing.T, from *Manager, l *pki.Listener) (net.Conn, bool) {
	t.Helper()
	c, err := from.conns.Dial(t.Context(), l.Addr().String(), from.live.Client("", nil))
	if err != nil {
		return nil, false
	}
	t.Cleanup(func() { c.Close() })
	c.SetReadDeadline(time.Now().Add(20 * time.Second))
	_, err = c.Read(make([]byte, 1))
	return c, err == nil
}

// waitForClose waits until the other side closes a connection.
func waitForClose(t *testing.T, c net.Conn) {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(20 * time.Second))
	if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("still connected: %v", err)
	}
}

// Unknown nodes are accepted only while this node follows no known leader: they may have joined
// while it was down.
func TestUnknownNodesMayOnlyUseRaft(t *testing.T) {
	r := newTestCluster(t)
	n1, n2 := r.addNode("n1"), r.addNode("n2")
	leaderID := ""
	leader := func() string { return leaderID }
	n1.leader.Store(&leader)
	l := r.listen(n1, n1.checkRaft)
	early, accepted := tryConnect(t, r.forgeNode("n99"), l)
	if !accepted {
		t.Fatal("a new leader cannot reach a node that was down")
	}
	leaderID = "n2" // the Raft leader, but not connected yet
	if _, accepted := tryConnect(t, r.forgeNode("n98"), l); !accepted {
		t.Error("an unknown node was rejected before the leader connected")
	}
	if _, accepted := tryConnect(t, n2, l); !accepted {
		t.Fatal("n2 was rejected")
	}
	r.mustApply(fsm.Note{What: "wake the subscribers"})
	waitForClose(t, early)
	for _, id := range []string{"n99", "n2"} {
		if _, accepted := tryConnect(t, r.forgeNode(id), l); accepted {
			t.Errorf("%s with another key was accepted while the leader is connected", id)
		}
	}
	// The API rejects them.
	for _, x := range []*Manager{r.forgeNode("n99"), r.forgeNode("n2")} {
		peer := n1.Identify(requestFrom(x))
		if peer.Node != "" || peer.Role != "" || !errors.Is(peer.Refused, api.ErrForbidden) {
			t.Errorf("%s: %+v", x.id, peer)
		}
	}
	if peer := n1.Identify(requestFrom(n2)); peer.Node != "n2" || peer.Refused != nil {
		t.Errorf("identity = %+v, want node n2", peer)
	}
}

// requestFrom returns a request that is authenticated with x's certificate.
func requestFrom(x *Manager) *http.Request {
	return &http.Request{TLS: &tls.ConnectionState{HandshakeComplete: true, PeerCertificates: []*x509.Certificate{x.live.Get().Cert}}}
}

// An intruder who has the old CA's key loses open connections, and each new request is rejected.
func TestDroppedCAClosesConnections(t *testing.T) {
	r := newTestCluster(t)
	n1, n2 := r.addNode("n1"), r.addNode("n2")
	leader := func() string { return "" }
	n1.leader.Store(&leader)
	l := r.listen(n1, n1.checkRaft)
	intruder := r.forgeNode("n99")
	key := intruder.KeyDigest()
	r.mustApply(fsm.PutNode{Node: fsm.Node{ID: "n99", Addr: "10.0.0.99", RaftAddr: "10.0.0.99:1", APIAddr: "10.0.0.99:2", Key: key}}) // even with a record in the state
	conn, accepted := tryConnect(t, intruder, l)
	if !accepted {
		t.Fatal("the intruder was rejected before the rotation")
	}
	a, err := NewAuthority(r.store.View().ClusterID, r.key)
	if err != nil {
		t.Fatal(err)
	}
	old := r.store.View().Trust.Signer
	r.mustApply(fsm.AddAuthority{Seen: r.store.View().Trust.Index, Authority: a})
	r.mustApply(fsm.SetSigner{Seen: r.store.View().Trust.Index, Digest: a.Digest})
	n2.syncKeys(time.Now(), func([][]byte) error { return nil })
	honest, accepted := tryConnect(t, n2, l)
	if !accepted {
		t.Fatal("n2 was rejected")
	}
	if peer := n1.Identify(requestFrom(intruder)); peer.Node != "n99" {
		t.Errorf("before: %+v", peer)
	}
	r.mustApply(fsm.DropAuthority{Seen: r.store.View().Trust.Index, Digest: old})
	waitForClose(t, conn)
	if peer := n1.Identify(requestFrom(intruder)); peer.Node != "" || !errors.Is(peer.Refused, api.ErrForbidden) || !strings.Contains(peer.Refused.Error(), "certificate") {
		t.Errorf("after: %+v", peer)
	}
	if _, accepted := tryConnect(t, intruder, l); accepted {
		t.Error("the intruder was accepted after the rotation")
	}
	honest.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if _, err := honest.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("n2 was cut off too: %v", err)
	}
}

// The old CA is distrusted at once. The rotation waits for this node until it has saved the new
// keys.
func TestDroppedCAWithAFullDisk(t *testing.T) {
	r := newTestCluster(t)
	n := r.addNode("n1")
	ignoreGossip := func([][]byte) error { return nil }
	n.syncKeys(time.Now(), ignoreGossip)
	intruder := r.forgeNode("n99")
	away := n.dir.Path + ".away"
	if err := os.Rename(n.dir.Path, away); err != nil {
		t.Fatal(err)
	}
	a, err := NewAuthority(r.store.View().ClusterID, r.key)
	if err != nil {
		t.Fatal(err)
	}
	old := r.store.View().Trust.Signer
	for _, c := range []func(seen uint64) fsm.Command{
		func(seen uint64) fsm.Command { return fsm.AddAuthority{Seen: seen, Authority: a} },
		func(seen uint64) fsm.Command { return fsm.SetSigner{Seen: seen, Digest: a.Digest} },
		func(seen uint64) fsm.Command { return fsm.DropAuthority{Seen: seen, Digest: old} },
	} {
		r.mustApply(c(r.store.View().Trust.Index))
		n.syncKeys(time.Now(), ignoreGossip)
	}
	if err := n.live.Reverify(requestFrom(intruder).TLS); err == nil {
		t.Error("the old CA is trusted")
	}
	if synced, _, syncErr := n.SyncStatus(); syncErr == nil || synced == r.store.View().Trust.Index {
		t.Errorf("followed %d, %v", synced, syncErr)
	}
	if err := os.Rename(away, n.dir.Path); err != nil {
		t.Fatal(err)
	}
	n.syncKeys(time.Now(), ignoreGossip)
	kept, err := n.dir.Credentials(r.store.View().ClusterID)
	if synced, _, syncErr := n.SyncStatus(); syncErr != nil || synced != r.store.View().Trust.Index || err != nil || kept.Issuer() != a.Digest {
		t.Errorf("followed %d, %v; on disk: %v", synced, syncErr, err)
	}
}
