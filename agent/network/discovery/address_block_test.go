package discovery

import (
	"log/slog"
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

// newNamespace returns a function that calls f in a new network namespace, which ends with the test.
func newNamespace(t *testing.T) func(f func()) {
	t.Helper()
	testutil.SlowTier(t)
	if os.Geteuid() != 0 {
		testutil.Missing(t, "a network namespace needs root")
	}
	calls, done := make(chan func()), make(chan error)
	t.Cleanup(func() { close(calls) })
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with its namespace
		done <- unix.Unshare(unix.CLONE_NEWNET)
		for f := range calls {
			f()
			done <- nil
		}
	}()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	return func(f func()) { calls <- f; <-done }
}

// openIn acquires a block in a namespace, and holds it until Close or the end of the test.
func openIn(t *testing.T, namespace func(func()), dataDir string, log slog.Handler) (d *Discovery) {
	t.Helper()
	namespace(func() { d = Open(Config{Dir: dataDir, Logger: slog.New(log)}) })
	t.Cleanup(d.Close)
	if reason, _ := d.State(); reason != "" {
		t.Fatal(reason)
	}
	return d
}

// During a handover or a restart, only its route reserves a block. Other namespaces cannot see that.
func TestOtherNamespacesCannotTakeTheBlockOfARestartingNode(t *testing.T) {
	own, other, dataDir := newNamespace(t), newNamespace(t), t.TempDir()
	before := openIn(t, own, dataDir, slog.DiscardHandler)
	before.Close()
	openIn(t, other, t.TempDir(), slog.DiscardHandler)
	if after := openIn(t, own, dataDir, slog.DiscardHandler); after.Block() != before.Block() {
		t.Errorf("block after handover = %s, want %s, which its containers use", after.Block(), before.Block())
	}
}

func TestLostBlockIsLogged(t *testing.T) {
	namespace, dataDir := newNamespace(t), t.TempDir()
	var log strings.Builder
	holder := openIn(t, namespace, dataDir, slog.NewTextHandler(&log, nil))
	if log.Len() > 0 {
		t.Errorf("log of the first start = %q, want none", &log)
	}
	moved := openIn(t, namespace, dataDir, slog.NewTextHandler(&log, nil))
	if moved.Block() == holder.Block() {
		t.Errorf("two nodes in one namespace share the block %s", moved.Block())
	}
	if want := "previous=" + holder.Block().String(); !strings.Contains(log.String(), want) {
		t.Errorf("log = %q, want %q", &log, want)
	}
}

// Nodes of two releases on one machine must exclude each other.
func TestHostNamespaceKeepsTheReleasedLockFiles(t *testing.T) {
	if suffix := namespaceSuffix(os.Getppid()); suffix != "" {
		t.Errorf("suffix = %q, want none", suffix)
	}
}
