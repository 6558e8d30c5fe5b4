package pki

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"testing"
	"time"
)

// replayConn is a connection that reads fixed input and counts the bytes written.
type replayConn struct {
	*bytes.Reader
	written int
}

func (c *replayConn) Write(b []byte) (int, error) { c.written += len(b); return len(b), nil }
func (*replayConn) Close() error                  { return nil }
func (*replayConn) LocalAddr() net.Addr           { return &net.TCPAddr{} }
func (*replayConn) RemoteAddr() net.Addr          { return &net.TCPAddr{} }
func (*replayConn) SetDeadline(time.Time) error   { return nil }
func (*replayConn) SetReadDeadline(time.Time) error {
	return nil
}
func (*replayConn) SetWriteDeadline(time.Time) error { return nil }

// FuzzHandshake checks that arbitrary input never completes a handshake and gets only a small
// response.
func FuzzHandshake(f *testing.F) {
	now := time.Now()
	ca, err := NewCA("00112233445566778899aabbccddeeff", now)
	if err != nil {
		f.Fatal(err)
	}
	key, err := NewKey()
	if err != nil {
		f.Fatal(err)
	}
	cert, err := ca.Sign(Identity{Cluster: "00112233445566778899aabbccddeeff", Node: "n1"}, key.Public(), now, time.Hour)
	if err != nil {
		f.Fatal(err)
	}
	c, err := Credentials{Cluster: "00112233445566778899aabbccddeeff", Key: key, Cert: cert, CAs: []*x509.Certificate{ca.Cert}}.Complete()
	if err != nil {
		f.Fatal(err)
	}
	var live Live
	live.Set(c)
	hello := &replayConn{Reader: bytes.NewReader(nil)}
	var sent bytes.Buffer
	tls.Client(&recordingConn{hello, &sent}, &tls.Config{InsecureSkipVerify: true}).Handshake() // fails after the ClientHello
	f.Add(sent.Bytes())
	f.Add([]byte("GET / HTTP/1.1\r\nHost: h\r\n\r\n"))
	f.Add([]byte{22, 3, 1, 0, 5, 1, 0, 0, 1, 3})
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, allowAnonymous := range []bool{false, true} {
			conn := &replayConn{Reader: bytes.NewReader(data)}
			if tls.Server(conn, live.Server(allowAnonymous, nil)).Handshake() == nil {
				t.Fatal("the handshake succeeded without a key")
			}
			if conn.written > 4096 {
				t.Fatalf("the server wrote %d bytes, want at most 4096", conn.written)
			}
		}
	})
}

// recordingConn records what is written to it.
type recordingConn struct {
	*replayConn
	sent io.Writer
}

func (c *recordingConn) Write(b []byte) (int, error) { return c.sent.Write(b) }
