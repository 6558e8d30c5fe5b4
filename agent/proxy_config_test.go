package agent

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/proxy"
)

// notPEMFile is readable, but holds neither a certificate nor a key.
const notPEMFile = "proxy_config_test.go"

func TestValidateNamesEveryInvalidProxyFlag(t *testing.T) {
	for flag, edit := range map[string]func(*ProxyConfig){
		"trusted-proxies": func(r *ProxyConfig) { r.TrustedProxies = []string{"10.0.0.0/8", "here"} },
		"access-log":      func(r *ProxyConfig) { r.AccessLog = -1 },
		"max-connections": func(r *ProxyConfig) { r.MaxConns = 0 },
		"max-in-flight":   func(r *ProxyConfig) { r.MaxInFlight = 0 },
		"max-queue":       func(r *ProxyConfig) { r.MaxQueue = -1 },
		"max-head":        func(r *ProxyConfig) { r.MaxHeaderBytes = 10 },
		"max-fields":      func(r *ProxyConfig) { r.MaxHeaderFields = 1 },
		"max-target":      func(r *ProxyConfig) { r.MaxTarget = r.MaxHeaderBytes + 1 },
		"min-body-rate":   func(r *ProxyConfig) { r.MinBodyRate = 0 },
		"hold":            func(r *ProxyConfig) { r.Hold = time.Hour },
		"dial-timeout":    func(r *ProxyConfig) { r.DialTimeout = 0 },
		"head-timeout":    func(r *ProxyConfig) { r.HeaderTimeout = time.Millisecond },
		"body-timeout":    func(r *ProxyConfig) { r.BodyTimeout = -1 },
		"idle-timeout":    func(r *ProxyConfig) { r.IdleTimeout = 48 * time.Hour },
		"quiet-timeout":   func(r *ProxyConfig) { r.ResponseIdleTimeout = 0 },
		"gone-after":      func(r *ProxyConfig) { r.HalfCloseTimeout = 0 },
		"planned-hold":    func(r *ProxyConfig) { r.PlannedHold = time.Hour },
		"min-body-after":  func(r *ProxyConfig) { r.MinBodyAfter = 0 },
		"tls-cert":        func(r *ProxyConfig) { r.TLSCert, r.TLSKey = "/nowhere/cert.pem", "/nowhere/key.pem" },
		"tls-key":         func(r *ProxyConfig) { r.TLSCert = notPEMFile },
		"tls-addr":        func(r *ProxyConfig) { r.TLSCert, r.TLSKey, r.TLSAddr = notPEMFile, notPEMFile, "443" },

		"proxy-protocol-from": func(r *ProxyConfig) { r.ProxyProtocolFrom = []string{"10.0.0.0/33"} },
	} {
		c := Default()
		c.NodeID = "n1"
		edit(&c.Requests)
		if err := c.Complete().Validate(); err == nil || !strings.Contains(err.Error(), "--"+flag+" ") {
			t.Errorf("%s: %v", flag, err)
		}
	}
}

func TestProxyFlagsReachTheProxy(t *testing.T) {
	defaults := defaultProxyConfig()
	if d, want := defaults.proxyConfig(), proxy.Default(); d.Hold != 2*time.Second || d.Hold != want.Hold || d.HalfCloseTimeout != want.HalfCloseTimeout || d.MinBodyAfter != want.MinBodyAfter || d.AccessLog != 0 {
		t.Errorf("by default %+v", d)
	}
	r := defaultProxyConfig()
	r.TrustedProxies = []string{"10.1.2.3/8", "::1"}
	r.MaxConns, r.Hold = 7, time.Second
	r.ProxyProtocolFrom = []string{"192.0.2.1"}
	p := r.proxyConfig()
	if len(p.ProxyProtocolFrom) != 1 || p.ProxyProtocolFrom[0].String() != "192.0.2.1/32" {
		t.Errorf("ProxyProtocolFrom = %v, want 192.0.2.1/32", p.ProxyProtocolFrom)
	}
	if len(p.TrustedProxies) != 2 || p.TrustedProxies[0].String() != "10.0.0.0/8" || p.TrustedProxies[1].String() != "::1/128" || p.MaxConns != 7 || p.Hold != time.Second {
		t.Errorf("proxy configuration = %+v, want the values of the flags", p)
	}
}

func TestInvalidTLSFilesFailAtStart(t *testing.T) {
	r := ProxyConfig{TLSAddr: "127.0.0.1:0", TLSCert: notPEMFile, TLSKey: notPEMFile}
	if _, err := os.Stat(notPEMFile); err != nil {
		t.Fatal(err)
	}
	if err := r.checkPorts("127.0.0.1:0", Config{}.listenPublic); err == nil || !strings.Contains(err.Error(), "--tls-cert") {
		t.Errorf("error = %v, want one that names --tls-cert", err)
	}
}

func TestProxyProtocolFromAllowsSpacesAndRejectsHostBits(t *testing.T) {
	validate := func(list ...string) error {
		c := Default()
		c.NodeID, c.Requests.ProxyProtocolFrom = "n1", list
		return c.Complete().Validate()
	}
	if err := validate("10.0.0.1", " 10.1.0.0/16"); err != nil {
		t.Errorf("a space after the comma: %v, want no error", err)
	}
	const want = "10.0.0.0/8 for the network, or 10.0.0.5 for one address"
	if err := validate("10.0.0.5/8"); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
}

func TestClusterCertificatesAreServedUnlessTLSIsOffOrHasFiles(t *testing.T) {
	for _, c := range []struct {
		config ProxyConfig
		want   string
	}{
		{Default().Complete().Requests, "127.0.0.1:443"},
		{ProxyConfig{TLSAddr: tlsOff}, ""},
		{ProxyConfig{TLSAddr: ":443", TLSCert: "cert.pem"}, ""},
	} {
		if got := c.config.clusterTLSAddr(); got != c.want {
			t.Errorf("%+v: address = %q, want %q", c.config, got, c.want)
		}
	}
}

func TestMappedPrefixesMatchIPv4Peers(t *testing.T) {
	got := fmt.Sprint(mustParsePrefixes([]string{"::ffff:10.0.0.1", "::ffff:10.0.0.0/104", "2001:db8::/32"}))
	if want := "[10.0.0.1/32 10.0.0.0/8 2001:db8::/32]"; got != want {
		t.Errorf("prefixes = %s, want %s", got, want)
	}
}

func TestTLSFilesMayHaveAByteOrderMark(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	server.Close()
	pair := server.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	save := func(kind string, der []byte) string {
		name := filepath.Join(t.TempDir(), "saved.pem")
		text := "\ufeff" + string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}

	r := ProxyConfig{TLSAddr: "127.0.0.1:0"}
	r.TLSCert, r.TLSKey = save("CERTIFICATE", pair.Certificate[0]), save("PRIVATE KEY", key)
	if err := r.checkPorts("127.0.0.1:0", Config{}.listenPublic); err != nil {
		t.Errorf("listen: %v", err)
	}
	if err := checkKeyPair(r.TLSCert, r.TLSKey); err != nil {
		t.Errorf("check before a reload: %v", err)
	}
}
