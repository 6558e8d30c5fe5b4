package consensus

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	mrand "math/rand/v2"
	"net"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// tlsLayer is mutual TLS as a Layer of Config.
type tlsLayer struct {
	net.Listener
	config *tls.Config
}

func (l *tlsLayer) Dial(ctx context.Context, _, addr string) (net.Conn, error) {
	return (&tls.Dialer{Config: l.config}).DialContext(ctx, "tcp", addr)
}

// mutualTLSConfig makes one certificate that all nodes share and nobody else has.
func mutualTLSConfig(t *testing.T) *tls.Config {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	c := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	must(t, err)
	leaf, err := x509.ParseCertificate(der)
	must(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(leaf)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		RootCAs:      pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS13,
	}
}

// The seam for mutual TLS carries everything, and the gate cuts it too.
func TestClusterOverTLS(t *testing.T) {
	config := mutualTLSConfig(t)
	c := newCluster(t, 3, func(_ int, cfg *Config) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		cfg.Layer = &tlsLayer{Listener: tls.NewListener(l, config), config: config}
	})
	c.propose("before")
	old := c.leader()
	client, err := net.Dial("tcp", old.Addr())
	must(t, err)
	defer client.Close()
	must(t, client.SetDeadline(time.Now().Add(testTimeout)))
	if _, err := client.Write(make([]byte, 64)); err != nil {
		t.Fatal(err)
	}
	// TLS says that this is no handshake, and hangs up.
	if b, err := io.ReadAll(client); len(b) > 16 || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a stranger in the clear got %q, %v", b, err)
	}
	old.gate.block()
	c.propose("meanwhile", old)
	old.gate.unblock()
	c.waitForAgreement("before", "meanwhile")
}

// Whatever arrives on the port, the node goes on.
func TestNodeSurvivesGarbageOnRaftPort(t *testing.T) {
	c := newCluster(t, 3, nil)
	leader := c.leader()
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := mrand.New(mrand.NewPCG(seed, 1))
	for i := range 200 {
		conn, err := net.Dial("tcp", leader.Addr())
		must(t, err)
		b := make([]byte, 1+r.IntN(2000))
		for j := range b {
			b[j] = byte(r.Uint32())
		}
		b[0] = byte(i % 6) // each kind of message, and one that does not exist
		if i%3 == 0 && len(b) > 8 {
			copy(b[1:], []byte{0x8f, 0xdf, 0xff, 0xff, 0xff, 0xff}) // a map, a huge length
		}
		if _, err := conn.Write(b); err != nil {
			t.Log(err)
		}
		conn.Close()
	}
	c.propose("goes on")
	c.waitForAgreement("goes on")
}

// blackholeLayer is a network in which no other machine answers.
type blackholeLayer struct {
	Layer
	dialing chan struct{}
}

func (v blackholeLayer) Dial(ctx context.Context, _, _ string) (net.Conn, error) {
	select {
	case v.dialing <- struct{}{}:
	default:
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// The next orchd waits for the port and the log of this one.
func TestCloseAbortsDialsToLostHosts(t *testing.T) {
	c := &testCluster{t: t}
	cfg := c.config("n1")
	plain, err := listenPlain(cfg.Addr)
	must(t, err)
	network := blackholeLayer{plain, make(chan struct{}, 1)}
	cfg.Layer, cfg.Timings.RPC = network, 2*testTimeout
	s := c.open(cfg)
	must(t, s.raft.Load().BootstrapCluster(raft.Configuration{Servers: []raft.Server{
		{ID: "n1", Address: s.trans.LocalAddr()}, {ID: "n2", Address: "127.0.0.2:1"},
	}}).Error())
	<-network.dialing
	s.close(t)
}
