package proxy

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// writeCertFiles writes a certificate with the given serial number, and its key.
func writeCertFiles(t testing.TB, dir string, serial int64) (cert, key string) {
	t.Helper()
	return writeCertFilesFor(t, dir, serial, time.Hour, "h")
}

// writeCertFilesFor is like writeCertFiles, with the given names and remaining lifetime, which may
// be negative.
func writeCertFilesFor(t testing.TB, dir string, serial int64, lifetime time.Duration, names ...string) (cert, key string) {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := x509.Certificate{
		SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: names[0]}, DNSNames: names,
		NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(lifetime),
	}
	der, err := x509.CreateCertificate(rand.Reader, &c, &c, &k.PublicKey, k)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		t.Fatal(err)
	}
	cert, key = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	for file, block := range map[string]*pem.Block{cert: {Type: "CERTIFICATE", Bytes: der}, key: {Type: "PRIVATE KEY", Bytes: secret}} {
		if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cert, key
}

// startTLS runs a proxy on a TLS port and returns its address.
func startTLS(t *testing.T, dir string, table Table) string {
	t.Helper()
	cert, key := writeCertFiles(t, dir, 1)
	l, err := Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	secure, err := NewTLSListener(l, cert, key, os.ReadFile)
	if err != nil {
		t.Fatal(err)
	}
	source := &turnCounter{}
	p := New(Config{Node: "n1", DrainTimeout: 2 * time.Second}, nodeTurns{source, "n1"}, &suspectRecorder{})
	p.SetTable(table)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx, secure) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

func dialTLS(t *testing.T, addr string) *tls.Conn {
	t.Helper()
	c, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	c.SetDeadline(time.Now().Add(10 * time.Second))
	return c
}

// TestTLS covers HTTP/1.1, HTTP/2, and headers that arrive one byte at a time.
func TestTLS(t *testing.T) {
	seen := make(chan string, 1)
	addr := startTLS(t, t.TempDir(), actsTable(1, startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		seen <- r.Header.Get("X-Forwarded-Proto") + " " + string(b)
		io.WriteString(w, "hello")
	})))
	for _, version := range []int{1, 2} {
		tr := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: version == 2}
		c := http.Client{Transport: tr, Timeout: 10 * time.Second}
		for range 3 {
			resp, err := c.Post("https://"+addr+"/x", "text/plain", strings.NewReader("body"))
			if err != nil {
				t.Fatal(err)
			}
			b, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if err != nil || string(b) != "hello" || resp.ProtoMajor != version || <-seen != "https body" {
				t.Errorf("HTTP/%d: %s %q, %v", version, resp.Proto, b, err)
			}
		}
		tr.CloseIdleConnections()
	}
	c := dialTLS(t, addr)
	defer c.Close()
	responses := bufio.NewReader(c)
	for range 2 {
		for _, x := range []byte("GET / HTTP/1.1\r\nHost: h\r\n\r\n") {
			if _, err := c.Write([]byte{x}); err != nil {
				t.Fatal(err)
			}
		}
		resp, err := http.ReadResponse(responses, nil)
		if err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(resp.Body); err != nil || string(b) != "hello" {
			t.Errorf("unexpected data %q, %v", b, err)
		}
		<-seen
	}
}

// TestHeaderSentByteByByte sends two pipelined requests over plain TCP.
func TestHeaderSentByteByByte(t *testing.T) {
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, startBackend(t, 1, nil)))
	c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(10 * time.Second))
	go func() {
		for _, x := range []byte("GET / HTTP/1.1\r\nHost: h\r\nX: " + strings.Repeat("y", 5000) + "\r\n\r\nGET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n") {
			c.Write([]byte{x})
		}
	}()
	if b, err := io.ReadAll(c); err != nil || strings.Count(string(b), " 200 OK") != 2 {
		t.Errorf("unexpected data %q, %v", b, err)
	}
}

// TestCertificateFilesAreReloaded checks that new connections get the new certificate, and that an
// invalid pair leaves the previous one in use.
func TestCertificateFilesAreReloaded(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	addr := startTLS(t, dir, actsTable(1, startBackend(t, 1, nil)))
	serial := func() int64 {
		c := dialTLS(t, addr)
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].SerialNumber.Int64()
	}
	if n := serial(); n != 1 {
		t.Fatalf("serial = %d, want 1", n)
	}
	tick := time.NewTicker(20 * time.Millisecond) // each check costs a handshake
	defer tick.Stop()
	awaitSerial := func(want int64) {
		t.Helper()
		deadline := time.Now().Add(10 * time.Second)
		for serial() != want {
			if time.Now().After(deadline) {
				t.Fatalf("serial %d is not served", want)
			}
			<-tick.C
		}
	}
	writeCertFiles(t, dir, 2)
	awaitSerial(2)
	if err := os.WriteFile(filepath.Join(dir, "key.pem"), []byte("none"), 0o600); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(certReloadInterval + certReloadInterval/2); time.Now().Before(end); {
		if n := serial(); n != 2 {
			t.Fatalf("serial = %d with an invalid key file, want 2", n)
		}
		<-tick.C
	}
	writeCertFiles(t, dir, 3)
	awaitSerial(3)
}
