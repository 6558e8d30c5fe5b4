// Package local is what the tests of any room may need of this machine: folders in memory,
// and servers of others, which are the real programs.
//
// It promises that they end with the test. It knows nothing of ours, so that any test may
// import it.
package local

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// gatewayPackage of S3: a real server over a folder, from the Go module proxy.
const gatewayPackage = "github.com/versity/versitygw/cmd/versitygw@v1.8.0"

// Credentials are those of S3, by the names that the environment has them by. Tests that run
// side by side set them before, for all.
var Credentials = map[string]string{"AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": "a-secret-of-the-test"}

// BuildS3 puts the server's program, versitygw, into a folder outside of this module.
func BuildS3(ctx context.Context, into string) error { return buildTool(ctx, gatewayPackage, into) }

// S3 builds and starts a server with an empty bucket, and has the environment hold the
// credentials for it. It returns the bucket's URL, as --photos and --snapshot-to want it,
// and the folder that the server keeps it in. Where it cannot be built the test is
// skipped, but not in CI.
func S3(t *testing.T) (url, dir string) {
	t.Helper()
	bin := t.TempDir()
	if err := BuildS3(t.Context(), bin); err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatal(err)
		}
		t.Skip(err)
	}
	root := t.TempDir()
	dir = filepath.Join(root, "data", "bucket")
	for _, d := range []string{dir, filepath.Join(root, "meta")} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for name, value := range Credentials {
		if os.Getenv(name) != value {
			t.Setenv(name, value)
		}
	}
	addr := FreeAddr(t)
	cmd := exec.Command(filepath.Join(bin, "versitygw"), "--quiet", "--port", addr, "--region", "us-east-1", "posix", "--sidecar", filepath.Join(root, "meta"), filepath.Join(root, "data"))
	cmd.Env = append(os.Environ(), "ROOT_ACCESS_KEY="+Credentials["AWS_ACCESS_KEY_ID"], "ROOT_SECRET_KEY="+Credentials["AWS_SECRET_ACCESS_KEY"])
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	wait, err := Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		wait()
		http.DefaultClient.CloseIdleConnections()
		if t.Failed() {
			t.Logf("%s", output.Bytes())
		}
	})
	for deadline := time.Now().Add(20 * time.Second); ; {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
			break
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
	return "s3://bucket?region=us-east-1&use_path_style=true&endpoint=http://" + addr, dir
}

// FreeAddr is an address that nobody listens on now.
func FreeAddr(t testing.TB) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.2:0") // not where tests listen, and may be given the port
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}
