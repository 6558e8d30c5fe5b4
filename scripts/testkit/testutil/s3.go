// Package testutil provides helpers for the tests of all packages: in-memory directories, and real
// third-party servers on this machine.
//
// Everything that it starts is stopped when the test ends. It imports no other package of this
// project, so any test may import it.
package testutil

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"
)

// gatewayPackage is a real S3 server that stores objects in a directory. It is fetched from the Go
// module proxy.
const gatewayPackage = "github.com/versity/versitygw/cmd/versitygw@v1.12.0"

// Credentials holds the S3 credentials by environment variable. Parallel tests must set them once,
// before any of them starts.
var Credentials = map[string]string{"AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": "a-secret-of-the-test"}

// BuildS3 builds the server, versitygw, into a directory outside this module.
func BuildS3(ctx context.Context, into string) error { return buildTool(ctx, gatewayPackage, into) }

// S3 builds and starts a server with an empty bucket and sets the credentials in the environment.
// It returns the bucket's URL, in the form that --photos and --snapshot-to take, and the directory
// that holds the bucket. If the server cannot be built, the test is skipped, or fails in CI.
func S3(t *testing.T) (url, dir string) {
	t.Helper()
	return S3At(t, "127.0.0.1")
}

// S3At is like S3, but listens on ip, such as this host's address in the network of a lab.
func S3At(t *testing.T, ip string) (url, dir string) {
	t.Helper()
	SlowTier(t)
	bin := t.TempDir()
	if err := BuildS3(t.Context(), bin); err != nil {
		Missing(t, "%v", err)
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
	addr := net.JoinHostPort(ip, strconv.Itoa(ReservePort()))
	cmd := exec.Command(filepath.Join(bin, "versitygw"), "--quiet", "--port", addr, "--region", "us-east-1", "posix", "--sidecar",
		filepath.Join(root, "meta"), filepath.Join(root, "data"))
	cmd.Env = append(os.Environ(), "ROOT_ACCESS_KEY="+Credentials["AWS_ACCESS_KEY_ID"],
		"ROOT_SECRET_KEY="+Credentials["AWS_SECRET_ACCESS_KEY"])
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
