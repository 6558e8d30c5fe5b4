package agent

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

// The first address may belong to a container engine's bridge.
func TestAddrAutoUsesTheDefaultRoute(t *testing.T) {
	testutil.SlowTier(t)
	if os.Getuid() != 0 {
		testutil.Missing(t, "a network namespace needs root")
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so the thread exits with its namespace
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			t.Error(err)
			return
		}
		ip := func(args string) {
			if out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput(); err != nil {
				t.Errorf("ip %s: %v: %s", args, err, out)
			}
		}
		ip("link add docker0 type bridge")
		ip("addr add 172.17.0.1/16 dev docker0")
		ip("link set docker0 up")
		c := Config{NodeID: "n1", DataDir: "/x", Addr: addrAuto}.Complete()
		if err := c.Validate(); c.Addr != addrAuto || err == nil || !strings.Contains(err.Error(), `--addr "auto": no default route`) {
			t.Errorf("without a default route: %q, %v", c.Addr, err)
		}
		ip("link add eth0 type veth peer name wire")
		ip("link set wire up")
		ip("addr add 10.9.8.7/24 dev eth0")
		ip("link set eth0 up")
		ip("route add default via 10.9.8.1")
		if c = c.Complete(); c.Addr != "10.9.8.7" {
			t.Errorf("Addr = %q, want 10.9.8.7", c.Addr)
		}
		if c = (Config{Addr: addrAuto}).Complete(); c.APIAddr != "10.9.8.7:7480" {
			t.Errorf("APIAddr = %q, want 10.9.8.7:7480", c.APIAddr)
		}
	}()
	<-done
}
