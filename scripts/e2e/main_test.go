// Package e2e tests the real binaries together: orchd, orchctl and acts run as processes,
// containers run on a real Docker Engine, and requests go through port 80.
package e2e

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/testcluster"
	"orch/scripts/testutil"
)

// binaries are built once for all tests by TestMain.
var binaries *testcluster.Binaries

func TestMain(m *testing.M) {
	testutil.ExecBrowserIfRequested()
	os.Exit(runTests(m))
}

func runTests(m *testing.M) int {
	for name, value := range map[string]string{"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull} {
		os.Setenv(name, value) // keeps child processes from contacting AWS
	}
	for name, value := range testutil.Credentials {
		os.Setenv(name, value)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	dir, err := os.MkdirTemp("", "e2e")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	root, err := filepath.Abs("../..")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	binaries, err = testcluster.Build(ctx, root, dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		return 1
	}
	defer binaries.Close()
	defer removeBaseImages()
	return m.Run()
}

// actsSpec returns a spec of acts with the given scale limits; callers may append lines. A new
// version must stay healthy for one second instead of ten. The volume has no scope, as in the first
// release, so containers on different nodes have different data.
func actsSpec(minimum, maximum int) string {
	return fmt.Sprintf(`name: acts
image: IMAGE
user: "10001:10001"
env: {ACTS_DATA: /data}
volumes: [{name: acts, target: /data}]
resources: {memory_mib: 256}
expose_internal: true
debug_headers: true
scale: {min: %d, max: %d}
%s
`, minimum, maximum, fastRollout)
}

const fastRollout = "rollout: {steady: 1s, healthy_within: 5m}" // tolerates a slow engine

// statelessSpec is actsSpec without a volume, so its containers can run on any node.
func statelessSpec(minimum, maximum int) string {
	s := strings.Replace(actsSpec(minimum, maximum), "volumes: [{name: acts, target: /data}]\n", "", 1)
	return strings.Replace(s, "ACTS_DATA: /data", "ACTS_DATA: /tmp", 1)
}

// stepContext returns a context with a deadline for one step of a test. d is the step's duration on
// a busy machine. The deadline is three times that, to allow for a shared disk.
func stepContext(t *testing.T, ctx context.Context, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, 3*d)
	t.Cleanup(cancel)
	return ctx
}
