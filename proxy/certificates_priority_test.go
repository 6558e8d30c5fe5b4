package proxy

import (
	"os"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

func TestCertificateWithHighestPriorityIsServed(t *testing.T) {
	own := func(serial int64, priority uint64, lifetime time.Duration, names ...string) Certificate {
		c := certificateOf(t, true, serial, lifetime, names...)
		c.Priority = priority
		return c
	}
	p := New(Config{Node: "n1"}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
	p.SetTable(Table{TLS: &TLSMaterial{Certificates: []Certificate{
		own(1, 0, time.Hour, "upgraded.example"),
		own(2, 0, 9*time.Hour, "upgraded.example", "replaced.example", "expired.example"),
		own(3, 1, time.Hour, "replaced.example"),
		own(4, 2, -time.Hour, "expired.example"),
		own(5, 3, time.Hour, "*.example"),
	}}})
	for name, want := range map[string]int64{"upgraded.example": 2, "replaced.example": 3, "expired.example": 2, "other.example": 5} {
		c, err := p.selectCertificate(name, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Leaf.SerialNumber.Int64(); got != want {
			t.Errorf("%s: certificate = %d, want %d", name, got, want)
		}
	}
}

func TestCertificateFilesThatKeepTheirTimeAreReloaded(t *testing.T) {
	dir := t.TempDir()
	files := &certFiles{}
	for _, name := range []string{"old.test", "new.test"} {
		files.certFile, files.keyFile = testutil.Certificate(t, dir, name)
		for _, file := range []string{files.certFile, files.keyFile} {
			if err := os.Chtimes(file, time.Unix(1, 0), time.Unix(1, 0)); err != nil {
				t.Fatal(err)
			}
		}

		files.checkedAt = time.Time{}
		if c, err := files.get(); err != nil || c.Leaf.DNSNames[0] != name {
			t.Errorf("the certificate for %s was not loaded: %v", name, err)
		}
	}
}
