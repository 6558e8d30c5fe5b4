package agent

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
	"orch/agent/pki"
	"orch/fsm"
)

// forgeNode are the keys of a node that there is not, made with the CA's key.
func (r *testCluster) forgeNode(id string) *Manager {
	r.t.Helper()
	v := r.store.View()
	key, err := pki.NewKey()
	if err != nil {
		r.t.Fatal(err)
	}
	out := NewManager(id, nil, func() *fsm.State { return &fsm.State{} }, nil)
	out.clusterSecret = r.key
	cert, err := out.Sign(v, pki.Identity{Cluster: v.ClusterID, Node: id}, key.Public(), pki.LifeNode)
	if err != nil {
		r.t.Fatal(err)
	}
	cas, err := Authorities(v)
	if err != nil {
		r.t.Fatal(err)
	}
	c, err := pki.Credentials{Cluster: v.ClusterID, Key: key, Cert: cert, CAs: cas}.Complete()
	if err != nil {
		r.t.Fatal(err)
	}
	out.live.Set(c)
	return out
}

// listen is a listener of a node that follows its table.
func (r *testCluster) listen(n *Manager, check pki.Check) *pki.Listener {
	r.t.Helper()
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		r.t.Fatal(err)
	}
	l := pki.Listen(raw, n.live.Server(false, check), n.conns, nil)
	ctx, cancel := context.WithCancel(context.Background())
	followed, taken := make(chan error, 1), make(chan struct{})
	go func() { followed <- n.Run(ctx, r.store.Subscribe, func([][]byte) error { return nil }) }()
	go func() {
		defer close(taken)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			c.Write([]byte("x")) // it is let in
			r.t.Cleanup(func() { c.Close() })
		}
	}()
	r.t.Cleanup(func() {
		cancel()
		l.Close()
		<-taken
		if err := <-followed; err != nil {
			r.t.Error(err)
		}
	})
	return l
}

// tryConnect says whether one is let in at a door, and its connection.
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

// waitForClose waits until a connection ends.
func waitForClose(t *testing.T, c net.Conn) {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(20 * time.Second))
	if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("still connected: %v", err)
	}
}

// TestUnknownNodesMayOnlyUseRaft, and only to a node that follows nobody of its table: it may
// have been away when they joined.
func TestUnknownNodesMayOnlyUseRaft(t *testing.T) {
	r := newTestCluster(t)
	n1, n2 := r.addNode("n1"), r.addNode("n2")
	leads := ""
	leader := func() string { return leads }
	n1.leader.Store(&leader)
	l := r.listen(n1, n1.checkRaft)
	early, in := tryConnect(t, r.forgeNode("n99"), l)
	if !in {
		t.Fatal("a new leader does not reach a node that was away")
	}
	leads = "n2" // by Raft; it has not been heard of yet
	if _, in := tryConnect(t, r.forgeNode("n98"), l); !in {
		t.Error("another one with the leader's name could be the leader, with a new key")
	}
	if _, in := tryConnect(t, n2, l); !in {
		t.Fatal("n2 is not let in")
	}
	r.mustApply(fsm.Note{What: "poke"})
	waitForClose(t, early)
	for _, id := range []string{"n99", "n2"} {
		if _, in := tryConnect(t, r.forgeNode(id), l); in {
			t.Errorf("%s of another key is let in beside the leader", id)
		}
	}
	// At the API, it asks for nothing.
	for _, x := range []*Manager{r.forgeNode("n99"), r.forgeNode("n2")} {
		peer := n1.Identify(requestFrom(x))
		if peer.Node != "" || peer.Role != "" || !errors.Is(peer.Refused, api.ErrForbidden) {
			t.Errorf("%s: %+v", x.id, peer)
		}
	}
	if peer := n1.Identify(requestFrom(n2)); peer.Node != "n2" || peer.Refused != nil {
		t.Errorf("%+v", peer)
	}
}

// requestFrom is a request over a connection of somebody's.
func requestFrom(x *Manager) *http.Request {
	return &http.Request{TLS: &tls.ConnectionState{HandshakeComplete: true, PeerCertificates: []*x509.Certificate{x.live.Get().Cert}}}
}

// TestDroppedCAClosesConnections who has got its key: what connected before goes, and each request
// is refused.
func TestDroppedCAClosesConnections(t *testing.T) {
	r := newTestCluster(t)
	n1, n2 := r.addNode("n1"), r.addNode("n2")
	leader := func() string { return "" }
	n1.leader.Store(&leader)
	l := r.listen(n1, n1.checkRaft)
	intruder := r.forgeNode("n99")
	key := intruder.KeyDigest()
	r.mustApply(fsm.PutNode{Node: fsm.Node{ID: "n99", Addr: "10.0.0.99", RaftAddr: "10.0.0.99:1", APIAddr: "10.0.0.99:2", Key: key}}) // even so
	conn, in := tryConnect(t, intruder, l)
	if !in {
		t.Fatal("it is not let in")
	}
	a, err := NewAuthority(r.store.View().ClusterID, r.key)
	if err != nil {
		t.Fatal(err)
	}
	old := r.store.View().Trust.Signer
	r.mustApply(fsm.AddAuthority{Seen: r.store.View().Trust.Index, Authority: a})
	r.mustApply(fsm.SetSigner{Seen: r.store.View().Trust.Index, Digest: a.Digest})
	n2.syncKeys(time.Now(), func([][]byte) error { return nil })
	honest, in := tryConnect(t, n2, l)
	if !in {
		t.Fatal("n2 is not let in")
	}
	if peer := n1.Identify(requestFrom(intruder)); peer.Node != "n99" {
		t.Errorf("before: %+v", peer)
	}
	r.mustApply(fsm.DropAuthority{Seen: r.store.View().Trust.Index, Digest: old})
	waitForClose(t, conn)
	if peer := n1.Identify(requestFrom(intruder)); peer.Node != "" || !errors.Is(peer.Refused, api.ErrForbidden) || !strings.Contains(peer.Refused.Error(), "certificate") {
		t.Errorf("after: %+v", peer)
	}
	if _, in := tryConnect(t, intruder, l); in {
		t.Error("it is let in again")
	}
	honest.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if _, err := honest.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("n2 was cut off too: %v", err)
	}
}

// TestDroppedCAWithAFullDisk is trusted no more; the new keys are written when they can
// be, and until then the exchange waits for this node.
func TestDroppedCAWithAFullDisk(t *testing.T) {
	r := newTestCluster(t)
	n := r.addNode("n1")
	none := func([][]byte) error { return nil }
	n.syncKeys(time.Now(), none)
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
		n.syncKeys(time.Now(), none)
	}
	if err := n.live.Again(requestFrom(intruder).TLS); err == nil {
		t.Error("the old CA is trusted")
	}
	if followed, _, syncErr := n.SyncStatus(); syncErr == nil || followed == r.store.View().Trust.Index {
		t.Errorf("followed %d, %v", followed, syncErr)
	}
	if err := os.Rename(away, n.dir.Path); err != nil {
		t.Fatal(err)
	}
	n.syncKeys(time.Now(), none)
	kept, err := n.dir.Credentials(r.store.View().ClusterID)
	if followed, _, syncErr := n.SyncStatus(); syncErr != nil || followed != r.store.View().Trust.Index || err != nil || kept.Issuer() != a.Digest {
		t.Errorf("followed %d, %v; on disk: %v", followed, syncErr, err)
	}
}
