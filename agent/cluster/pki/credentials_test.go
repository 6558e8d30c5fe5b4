package pki

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// echoServer is a TLS echo server with a node's credentials.
type echoServer struct {
	*Listener
	live    *Live
	conns   *Conns
	removed atomic.Pointer[string] // name of a peer to reject
}

func (s *echoServer) check(id Identity) error {
	if g := s.removed.Load(); g != nil && *g == id.Node+id.User {
		return errors.New("it was removed")
	}
	return nil
}

func startEchoServer(t *testing.T, c *Credentials, allowAnonymous bool) *echoServer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &echoServer{live: &Live{}, conns: NewConns()}
	s.live.Set(c)
	s.Listener = Listen(l, s.live.Server(allowAnonymous, s.check), s.conns, nil)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			conn, err := s.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { conn.Close() })
			go io.Copy(conn, conn)
		}
	}()
	t.Cleanup(func() { s.Close(); <-ended })
	return s
}

// dialAndEcho connects to s and checks that it echoes.
func (s *echoServer) dialAndEcho(t *testing.T, config *tls.Config) (*tls.Conn, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	conn, err := NewConns().Dial(ctx, s.Addr().String(), config)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { conn.Close() })
	return conn, checkEcho(conn)
}

func checkEcho(conn net.Conn) error {
	conn.SetDeadline(time.Now().Add(10 * time.Second))
	sent, got := []byte("ping"), make([]byte, 4)
	if _, err := conn.Write(sent); err != nil {
		return err
	}
	if _, err := io.ReadFull(conn, got); err != nil || !bytes.Equal(sent, got) {
		return errors.Join(err, errors.New("no echo"))
	}
	return nil
}

func clientConfig(c *Credentials, node string) *tls.Config {
	l := &Live{}
	l.Set(c)
	return l.Client(node, nil)
}

func TestHandshakeAdmitsOnlyClusterCertificates(t *testing.T) {
	now := time.Now()
	ca, foreign := newCA(t, cluster), newCA(t, cluster)
	n1 := issueCredentials(t, ca, Identity{Cluster: cluster, Node: "n1"}, now)
	n2 := issueCredentials(t, ca, Identity{Cluster: cluster, Node: "n2"}, now)
	s := startEchoServer(t, n1, false)
	other := strings.Repeat("ab", 16)
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	joiner, err := JoinTLSConfig(key, Token{}.CA, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	joiner.VerifyConnection = nil
	plain := baseTLSConfig()
	old := clientConfig(n2, "")
	old.MinVersion, old.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
	for _, c := range []struct {
		name   string
		config *tls.Config
		in     bool
	}{
		{"a node", clientConfig(n2, "n1"), true},
		{"a node, to any node", clientConfig(n2, ""), true},
		{"a user", clientConfig(issueCredentials(t, ca, Identity{Cluster: cluster, User: "ada"}, now), ""), true},
		{"a node, to the wrong node", clientConfig(n2, "n3"), false},
		{
			"an expired certificate",
			clientConfig(issueCredentials(t, ca, Identity{Cluster: cluster, Node: "n2"}, now.Add(-2*NodeCertLifetime)), "n1"),
			false,
		},
		{
			"a certificate that is not valid yet",
			clientConfig(issueCredentials(t, ca, Identity{Cluster: cluster, Node: "n2"}, now.Add(time.Hour)), "n1"),
			false,
		},
		{
			"another CA of the same name",
			clientConfig(issueCredentials(t, foreign, Identity{Cluster: cluster, Node: "n2"}, now, ca), "n1"), false,
		},
		{"another cluster of the same CA", clientConfig(issueCredentials(t, ca, Identity{Cluster: other, Node: "n2"}, now), "n1"), false},
		{"a joiner where none is expected", joiner, false},
		{"no certificate", plain, false},
		{"TLS 1.2", old, false},
	} {
		if _, err := s.dialAndEcho(t, c.config); (err == nil) != c.in {
			t.Errorf("%s: unexpected result: err = %v", c.name, err)
		}
	}
	userServer := startEchoServer(t, issueCredentials(t, ca, Identity{Cluster: cluster, User: "ada"}, now), false)
	if _, err := userServer.dialAndEcho(t, clientConfig(n2, "")); err == nil {
		t.Error("a user certificate was accepted as a node's")
	}
	empty := startEchoServer(t, nil, false)
	if _, err := empty.dialAndEcho(t, clientConfig(n2, "")); err == nil {
		t.Error("a node without a certificate completed a handshake")
	}
}

// TestRemovedPeerIsDisconnected checks that a removed or expired peer is disconnected immediately,
// and that a removed one cannot reconnect.
func TestRemovedPeerIsDisconnected(t *testing.T) {
	ca := newCA(t, cluster)
	s := startEchoServer(t, issueCredentials(t, ca, Identity{Cluster: cluster, Node: "n1"}, time.Now()), false)
	n2 := clientConfig(issueCredentials(t, ca, Identity{Cluster: cluster, Node: "n2"}, time.Now()), "n1")
	n3 := clientConfig(issueCredentials(t, ca, Identity{Cluster: cluster, Node: "n3"}, time.Now()), "n1")
	bad, err := s.dialAndEcho(t, n2)
	if err != nil {
		t.Fatal(err)
	}
	good, err := s.dialAndEcho(t, n3)
	if err != nil {
		t.Fatal(err)
	}
	name := "n2"
	s.removed.Store(&name)
	if closed := s.conns.Recheck(s.check); len(closed) != 1 || closed[0].Node != "n2" {
		t.Errorf("Recheck = %v, want only n2", closed)
	}
	if err := checkEcho(bad); err == nil {
		t.Error("the removed peer's connection is still open")
	}
	if err := checkEcho(good); err != nil {
		t.Errorf("another peer's connection was closed: %v", err)
	}
	if _, err := s.dialAndEcho(t, n2); err == nil {
		t.Error("the removed peer reconnected")
	}
	// Certificate times are whole seconds, so this one is valid for two to three.
	shortLived := issueCredentials(t, ca, Identity{Cluster: cluster, Node: "n4"}, time.Now())
	if shortLived.Cert, err = ca.Sign(Identity{Cluster: cluster, Node: "n4"}, shortLived.Key.Public(), time.Now(), 3*time.Second); err != nil {
		t.Fatal(err)
	}
	if shortLived, err = shortLived.Complete(); err != nil {
		t.Fatal(err)
	}
	if _, err := s.dialAndEcho(t, clientConfig(shortLived, "n1")); err != nil {
		t.Fatal(err)
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(20 * time.Second); ; <-tick.C {
		closed := s.conns.Recheck(s.check)
		if len(closed) == 1 && closed[0].Node == "n4" {
			break
		}
		if len(closed) > 0 || time.Now().After(deadline) {
			t.Fatalf("after its certificate expired: Recheck = %v, want only n4", closed)
		}
	}
}

// TestDroppingCAClosesItsConnections also checks that requests under the old CA are rejected from
// the moment it is dropped.
func TestDroppingCAClosesItsConnections(t *testing.T) {
	old, next := newCA(t, cluster), newCA(t, cluster)
	identity := func(node string) Identity { return Identity{Cluster: cluster, Node: node} }
	s := startEchoServer(t, issueCredentials(t, next, identity("n1"), time.Now(), old), false)
	// signed with a leaked CA key
	intruder, err := s.dialAndEcho(t, clientConfig(issueCredentials(t, old, identity("n99"), time.Now(), next), "n1"))
	if err != nil {
		t.Fatal(err)
	}
	honest, err := s.dialAndEcho(t, clientConfig(issueCredentials(t, next, identity("n2"), time.Now(), old), "n1"))
	if err != nil {
		t.Fatal(err)
	}
	// Connection states as the listener would see them.
	states := map[string]*tls.ConnectionState{}
	s.conns.mu.Lock()
	open := len(s.conns.open)
	s.conns.mu.Unlock()
	for node, ca := range map[string]*CA{"n99": old, "n2": next} {
		states[node] = &tls.ConnectionState{
			HandshakeComplete: true,
			PeerCertificates:  []*x509.Certificate{issueCredentials(t, ca, identity(node), time.Now()).Cert},
		}
		if err := s.live.Reverify(states[node]); err != nil {
			t.Errorf("%s while both CAs are trusted: %v", node, err)
		}
	}
	if identity := s.conns.Recheck(s.check); len(identity) != 0 || open != 2 {
		t.Errorf("while both CAs are trusted: Recheck = %v with %d open, want none of 2 closed", identity, open)
	}
	s.live.Set(issueCredentials(t, next, identity("n1"), time.Now()))
	if err := s.live.Reverify(states["n99"]); !errors.Is(err, ErrUntrusted) {
		t.Errorf("request under the old CA: err = %v, want ErrUntrusted", err)
	}
	if err := s.live.Reverify(states["n2"]); err != nil {
		t.Error(err)
	}
	if identity := s.conns.Recheck(s.check); len(identity) != 1 || identity[0].Node != "n99" {
		t.Errorf("Recheck = %v, want only n99", identity)
	}
	if err := checkEcho(intruder); err == nil {
		t.Error("the connection under the old CA is still open")
	}
	if err := checkEcho(honest); err != nil {
		t.Errorf("a connection under the new CA was closed: %v", err)
	}
}

// TestCredentialsRotateWithoutRestart replaces the credentials on both ends while the listener
// runs, first trusting both CAs and then only the new one.
func TestCredentialsRotateWithoutRestart(t *testing.T) {
	old, next := newCA(t, cluster), newCA(t, cluster)
	identity := func(node string) Identity { return Identity{Cluster: cluster, Node: node} }
	s := startEchoServer(t, issueCredentials(t, old, identity("n1"), time.Now()), false)
	peer := &Live{}
	peer.Set(issueCredentials(t, old, identity("n2"), time.Now()))
	mustConnect := func(what string) {
		t.Helper()
		if _, err := s.dialAndEcho(t, peer.Client("n1", nil)); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	mustConnect("the old CA")
	s.live.Set(issueCredentials(t, old, identity("n1"), time.Now(), next))
	peer.Set(issueCredentials(t, old, identity("n2"), time.Now(), next))
	mustConnect("both trusted")
	s.live.Set(issueCredentials(t, next, identity("n1"), time.Now(), old))
	mustConnect("server signed by the new CA")
	peer.Set(issueCredentials(t, next, identity("n2"), time.Now(), old))
	mustConnect("both signed by the new CA")
	s.live.Set(issueCredentials(t, next, identity("n1"), time.Now()))
	peer.Set(issueCredentials(t, next, identity("n2"), time.Now()))
	mustConnect("only the new CA trusted")
	peer.Set(issueCredentials(t, old, identity("n2"), time.Now(), next))
	if _, err := s.dialAndEcho(t, peer.Client("n1", nil)); err == nil {
		t.Error("a certificate from the old CA is still accepted")
	}
}

// TestJoiningNodeVerifiesCluster checks that the token authenticates the cluster before any data is
// sent.
func TestJoiningNodeVerifiesCluster(t *testing.T) {
	ca, foreign := newCA(t, cluster), newCA(t, cluster)
	s := startEchoServer(t, issueCredentials(t, ca, Identity{Cluster: cluster, Node: "n1"}, time.Now(), foreign), true)
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	join := func(ca *CA, now func() time.Time) error {
		k, err := NewToken(Digest(ca.Cert))
		if err != nil {
			t.Fatal(err)
		}
		c, err := JoinTLSConfig(key, k.CA, now)
		if err != nil {
			t.Fatal(err)
		}
		_, err = s.dialAndEcho(t, c)
		return err
	}
	if err := join(ca, time.Now); err != nil {
		t.Errorf("the right token: %v", err)
	}
	if err := join(foreign, time.Now); !errors.Is(err, ErrUntrusted) || !strings.Contains(err.Error(), "orchctl token show") {
		t.Errorf("a token of another cluster: %v", err)
	}
	slowClock := func() time.Time { return time.Now().Add(-24 * time.Hour) }
	if err := join(ca, slowClock); !errors.Is(err, ErrUntrusted) || !strings.Contains(err.Error(), "set the clock") {
		t.Errorf("a clock a day behind: %v", err)
	}
	impostor := startEchoServer(t, issueCredentials(t, ca, Identity{Cluster: cluster, User: "eve"}, time.Now()), true)
	k, err := NewToken(Digest(ca.Cert))
	if err != nil {
		t.Fatal(err)
	}
	c, err := JoinTLSConfig(key, k.CA, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := impostor.dialAndEcho(t, c); err == nil {
		t.Error("a user certificate was accepted as a node's")
	}
}

// TestHandshakesAreBounded checks that peers that send nothing, garbage or half a handshake are
// dropped and do not block others.
func TestHandshakesAreBounded(t *testing.T) {
	ca := newCA(t, cluster)
	s := startEchoServer(t, issueCredentials(t, ca, Identity{Cluster: cluster, Node: "n1"}, time.Now()), false)
	for i := range 4 * MaxHandshakes {
		c, err := net.Dial("tcp", s.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		switch i % 4 {
		case 1:
			c.Write([]byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"))
		case 2:
			c.Write([]byte{22, 3, 1, 0xff, 0xff, 1, 0})
		case 3:
			c.Write(bytes.Repeat([]byte{byte(i)}, 100))
		}
	}
	if _, err := s.dialAndEcho(t, clientConfig(issueCredentials(t, ca, Identity{Cluster: cluster, Node: "n2"}, time.Now()), "n1")); err != nil {
		t.Errorf("a legitimate node failed to connect: %v", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.pending) > MaxHandshakes {
		t.Errorf("%d pending handshakes, want at most MaxHandshakes", len(s.pending))
	}
}
