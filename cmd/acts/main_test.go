package main

import (
	"context"
	"crypto/x509"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The image is FROM scratch and has no root certificates, so S3 over HTTPS and PostgreSQL with
// verify-full rely on those in the binary.
func TestRootCertificatesAreEmbedded(t *testing.T) {
	const child = "ACTS_TEST_ROOTS"
	if os.Getenv(child) != "" {
		pool, err := x509.SystemCertPool()
		if err != nil || pool.Equal(x509.NewCertPool()) {
			t.Fatalf("no root certificates: %v", err)
		}
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestRootCertificatesAreEmbedded$")
	cmd.Env = append(os.Environ(), child+"=1", "SSL_CERT_FILE=/nowhere", "SSL_CERT_DIR=/nowhere")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestUsersURLImpliesServeActs also checks that --users-url with --serve all is rejected.
func TestUsersURLImpliesServeActs(t *testing.T) {
	env := func(string) string { return "" }
	cancelled, cancel := context.WithCancel(t.Context())
	cancel() // stop as soon as it starts serving
	args := []string{"--listen", "127.0.0.1:0", "--data", t.TempDir(), "--users-url", "http://users.example"}
	var output strings.Builder
	if err := run(context.WithoutCancel(cancelled), append(args, "--serve", "all"), env, &output, &output); err == nil ||
		!strings.Contains(err.Error(), "--users-url") {
		t.Errorf("--serve all with --users-url: %v", err)
	}
	if err := run(cancelled, args, env, &output, &output); err != nil && !strings.Contains(err.Error(), context.Canceled.Error()) {
		t.Errorf("--users-url alone: %v", err)
	}
}
