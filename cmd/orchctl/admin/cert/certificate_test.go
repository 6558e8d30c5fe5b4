package cert_test

import (
	"bytes"
	"encoding/base64"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/cmd/orchctl/root/clitest"
	"orch/scripts/testkit/testutil"
)

func TestCertPutReportsWhichCertificateIsServed(t *testing.T) {
	node, _ := clitest.StartRealNode(t)
	put := func(hosts ...string) string {
		t.Helper()
		cert, key := testutil.Certificate(t, t.TempDir(), hosts...)
		out, err := clitest.Run(t, "--addr", node.Socket, "cert", "put", cert, key)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	put("a.test", "www.b.test")
	if out, want := put("a.test", "*.b.test"), ", except that www.b.test gets the certificate for a.test, www.b.test\n"; !strings.HasSuffix(out, want) {
		t.Errorf("cert put printed %q, want it to end with %q", out, want)
	}
	out, err := clitest.Run(t, "--addr", node.Socket, "cert", "list")
	if want := "a.test gets the certificate for *.b.test, a.test"; err != nil || !strings.Contains(out, want) {
		t.Errorf("cert list printed %q, %v, want %q in it", out, err, want)
	}
}

func TestCertAutoWithExternalAccountBinding(t *testing.T) {
	secret := base64.RawURLEncoding.EncodeToString([]byte("an HMAC key of the test, 32 long"))
	server := testutil.ACMEWithBinding(t, 1, time.Hour, func(string) []net.IP { return nil }, map[string]string{"customer": secret})
	node, _ := clitest.StartRealNode(t)
	file := filepath.Join(t.TempDir(), "hmac")
	if err := os.WriteFile(file, []byte(secret+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ flags, want string }{
		{"", "requires external account binding"},
		{"--eab-kid customer", "needs both"},
		{"--eab-kid customer --eab-key-file " + secret, "expected a file"},
		{"--eab-kid customer --eab-key-file " + file, "will issue a certificate for every host"},
	} {
		out, err := clitest.Run(t, append([]string{"--addr", node.Socket, "cert", "auto", server.Directory, "--ca", server.CA, "--agree"}, strings.Fields(c.flags)...)...)
		if err != nil {
			out += err.Error()
		}
		if !strings.Contains(out, c.want) || strings.Contains(out, secret) {
			t.Errorf("cert auto %s printed %q, want %q and not the key", c.flags, out, c.want)
		}
	}
	err := filepath.WalkDir(node.DataDir, func(path string, _ fs.DirEntry, err error) error {
		if b, _ := os.ReadFile(path); bytes.Contains(b, []byte(secret)) { // directories have no content
			t.Errorf("%s contains the HMAC key", path)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}
