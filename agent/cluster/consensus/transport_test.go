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
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// tlsLayer adds mutual TLS to a Layer.
type tlsLayer struct {
	Layer
	config *tls.Config
}

func (l tlsLayer) Accept() (net.Conn, error) {
	conn, err := l.Layer.Accept()
	if err != nil {
		return nil, err
	}
	return tls.Server(conn, l.config), nil
}

func (l tlsLayer) Dial(ctx context.Context, id, addr string) (net.Conn, error) {
	conn, err := l.Layer.Dial(ctx, id, addr)
	if err != nil {
		return nil, err
	}
	client := tls.Client(conn, l.config)
	if err := client.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, err
	}
	return client, nil
}

// mutualTLSConfig returns a configuration with one certificate that all nodes share.
func mutualTLSConfig(t *testing.T) *tls.Config {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	c := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
		DNSNames: []string{"node"},
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	must(t, err)
	leaf, err := x509.ParseCertificate(der)
	must(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(leaf)
	return &tls.Config{
		ServerName: "node", Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		RootCAs: pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS13,
	}
}

// Without a Layer, nodes use plain TCP. This test runs on real sockets and the real clock.
func TestClusterOverLoopbackTCP(t *testing.T) {
	c := newTCPCluster(t, 3)
	c.propose("before")
	restarted := c.nodes[2]
	restarted.close(t)
	c.reopen(restarted)
	c.propose("after")
	c.waitForAgreement("before", "after")
}

// All Raft traffic goes through the Layer, and the gate also closes TLS connections.
func TestClusterOverTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := mutualTLSConfig(t)
		c := newCluster(t, 3, func(_ int, cfg *Config) {
			cfg.Layer = tlsLayer{cfg.Layer, config}
		})
		c.propose("before")
		old := c.leader()
		client := c.dial(old)
		defer client.Close()
		must(t, client.SetDeadline(time.Now().Add(testTimeout)))
		if _, err := client.Write(make([]byte, 64)); err != nil {
			t.Fatal(err)
		}
		// TLS rejects the invalid handshake and closes the connection.
		if b, err := io.ReadAll(client); len(b) > 16 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a client without TLS read %q, %v; want at most an alert", b, err)
		}
		old.gate.block()
		c.propose("meanwhile", old)
		old.gate.unblock()
		c.waitForAgreement("before", "meanwhile")
	})
}

func TestNodeSurvivesGarbageOnRaftPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.leader()
		seed := mrand.Uint64()
		t.Logf("seed %d", seed)
		r := mrand.New(mrand.NewPCG(seed, 1))
		for i := range 200 {
			conn := c.dial(leader)
			b := make([]byte, 1+r.IntN(2000))
			for j := range b {
				b[j] = byte(r.Uint32())
			}
			b[0] = byte(i % 6) // every message type, and one that does not exist
			if i%3 == 0 && len(b) > 8 {
				copy(b[1:], []byte{0x8f, 0xdf, 0xff, 0xff, 0xff, 0xff}) // a map with a huge length
			}
			if _, err := conn.Write(b); err != nil {
				t.Log(err)
			}
			conn.Close()
		}
		c.propose("still working")
		c.waitForAgreement("still working")
	})
}

// blackholeLayer is a Layer whose dials hang.
type blackholeLayer struct {
	Layer
	dialing chan struct{}
}

func (l blackholeLayer) Dial(ctx context.Context, _, _ string) (net.Conn, error) {
	select {
	case l.dialing <- struct{}{}:
	default:
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// Close must be quick, because the next orchd waits for the port and the log.
func TestCloseAbortsDialsToLostHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newEmptyCluster(t)
		cfg := c.config("n1")
		network := blackholeLayer{cfg.Layer, make(chan struct{}, 1)}
		cfg.Layer, cfg.Timings.RPC = network, 2*testTimeout
		s := c.open(cfg)
		must(t, s.raft.Load().BootstrapCluster(raft.Configuration{Servers: []raft.Server{
			{ID: "n1", Address: s.trans.LocalAddr()}, {ID: "n2", Address: "10.0.0.2:7481"},
		}}).Error())
		<-network.dialing
		s.close(t)
	})
}
