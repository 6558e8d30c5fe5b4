package testutil

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/json"
	"encoding/pem"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// pebblePackage is Let's Encrypt's ACME test server, which is fetched from the Go module proxy.
const pebblePackage = "github.com/letsencrypt/pebble/v2/cmd/pebble@v2.10.3"

// ACMEServer is a real ACME server that listens on loopback.
type ACMEServer struct {
	Directory string
	CA        string         // file with the server's TLS certificate
	Roots     *x509.CertPool // roots of the certificates that it issues
	RootsPEM  []byte         // the same, for other programs
}

// ACME builds and starts an ACME server. It validates a name by connecting to port on the addresses
// that the name currently has, and issues certificates with the given lifetime. If the server
// cannot be built, the test is skipped, or fails in CI.
func ACME(t *testing.T, port int, lifetime time.Duration, addresses func(name string) []net.IP) ACMEServer {
	t.Helper()
	return ACMEWithBinding(t, port, lifetime, addresses, nil)
}

// ACMEWithBinding is like ACME, but if hmacKeys (base64url, by key ID) is not empty, the server
// requires external account binding with one of them.
func ACMEWithBinding(t *testing.T, port int, lifetime time.Duration, addresses func(name string) []net.IP, hmacKeys map[string]string) ACMEServer {
	t.Helper()
	return startACME(t, "127.0.0.1", port, lifetime, serveDNS(t, addresses), hmacKeys)
}

// ACMEAt is like ACME, but listens on ip, such as this host's address in the network of a lab.
func ACMEAt(t *testing.T, ip string, port int, lifetime time.Duration, addresses func(name string) []net.IP) ACMEServer {
	t.Helper()
	return startACME(t, ip, port, lifetime, serveDNS(t, addresses), nil)
}

// ACMEWithNameServer is like ACME for DNS-01 challenges, which it looks up at nameServer over TCP.
func ACMEWithNameServer(t *testing.T, lifetime time.Duration, nameServer string) ACMEServer {
	t.Helper()
	return startACME(t, "127.0.0.1", 1, lifetime, nameServer, nil)
}

func startACME(t *testing.T, ip string, port int, lifetime time.Duration, nameServer string, hmacKeys map[string]string) ACMEServer {
	t.Helper()
	SlowTier(t)
	dir := t.TempDir()
	if err := buildTool(t.Context(), pebblePackage, dir); err != nil {
		Missing(t, "%v", err)
	}
	public := net.JoinHostPort(ip, strconv.Itoa(ReservePort()))
	private := net.JoinHostPort("127.0.0.1", strconv.Itoa(ReservePort()))
	cert, key := Certificate(t, dir, ip, "127.0.0.1")
	config, err := json.Marshal(map[string]any{"pebble": map[string]any{
		"listenAddress": public, "managementListenAddress": private, "certificate": cert, "privateKey": key, "httpPort": port, "tlsPort": 1,
		"keyAlgorithm":                   "ecdsa",
		"externalAccountBindingRequired": len(hmacKeys) > 0, "externalAccountMACKeys": hmacKeys,
		"retryAfter": map[string]int{"authz": 1, "order": 1},
		"profiles":   map[string]any{"default": map[string]any{"description": "", "validityPeriod": int(lifetime.Seconds())}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "config"), config, 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(filepath.Join(dir, "pebble"), "-config", filepath.Join(dir, "config"), "-dnsserver", nameServer)
	cmd.Env = append(os.Environ(), "PEBBLE_VA_NOSLEEP=1")
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	wait, err := Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		wait()
		if t.Failed() {
			t.Logf("%.20000s", output.Bytes())
		}
	})
	roots, rootsPEM := fetchRoots(t, cert, "https://"+private+"/roots/0")
	return ACMEServer{"https://" + public + "/dir", cert, roots, rootsPEM}
}

// Certificate writes a self-signed certificate for hosts and its key to dir and returns their
// paths.
func Certificate(t testing.TB, dir string, hosts ...string) (cert, key string) {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "self-signed"},
		NotBefore: time.Now().Add(-time.Minute), NotAfter: time.Now().Add(24 * time.Hour), IsCA: true, BasicConstraintsValid: true}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, h)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, k.Public(), k)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		t.Fatal(err)
	}
	cert, key = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	for file, b := range map[string]*pem.Block{cert: {Type: "CERTIFICATE", Bytes: der}, key: {Type: "PRIVATE KEY", Bytes: secret}} {
		if err := os.WriteFile(file, pem.EncodeToMemory(b), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cert, key
}

// fetchRoots waits for the server to start and fetches its root certificates.
func fetchRoots(t *testing.T, ca, url string) (*x509.CertPool, []byte) {
	t.Helper()
	b, err := os.ReadFile(ca)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(b)
	c := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}, DisableKeepAlives: true}}
	for deadline := time.Now().Add(30 * time.Second); ; {
		resp, err := c.Get(url)
		if err == nil {
			defer resp.Body.Close()
			b, err := io.ReadAll(resp.Body)
			issuers := x509.NewCertPool()
			if !issuers.AppendCertsFromPEM(b) {
				t.Fatalf("roots of the ACME server: %q, %v", b, err)
			}
			return issuers, b
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// serveDNS starts a DNS server that resolves every name with addresses, and returns its address. It
// uses TCP, as pebble does.
func serveDNS(t *testing.T, addresses func(name string) []net.IP) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	t.Cleanup(func() { l.Close(); serving.Wait() })
	serving.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			serving.Go(func() {
				defer c.Close()
				c.SetDeadline(time.Now().Add(5 * time.Second))
				var size [2]byte // length prefix of each message
				if _, err := io.ReadFull(c, size[:]); err != nil {
					return
				}
				query := make([]byte, binary.BigEndian.Uint16(size[:]))
				if _, err := io.ReadFull(c, query); err == nil {
					response := answerQuery(query, addresses)
					c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
				}
			})
		}
	})
	return l.Addr().String()
}

func answerQuery(query []byte, addresses func(name string) []net.IP) []byte {
	var m dnsmessage.Message
	if err := m.Unpack(query); err != nil || len(m.Questions) != 1 {
		return nil
	}
	q := m.Questions[0]
	m.Response, m.Authoritative, m.Answers, m.Additionals = true, true, nil, nil
	if q.Type == dnsmessage.TypeA {
		for _, ip := range addresses(q.Name.String()) {
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Type: q.Type, Class: q.Class}, Body: &dnsmessage.AResource{A: [4]byte(ip.To4())}})
		}
	}
	response, err := m.Pack()
	if err != nil {
		return nil
	}
	return response
}
