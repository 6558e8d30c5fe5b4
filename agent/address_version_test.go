package agent

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"orch/agent/cluster/datadir"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

// memberConfig returns the Config, with addrAuto, of a member that last ran at an API address.
func memberConfig(t *testing.T, registered string) Config {
	t.Helper()
	dir := datadir.Dir{Path: t.TempDir()}
	if err := dir.SaveIdentity(datadir.Identity{ClusterID: "c", NodeID: "n1", RegisteredAddr: registered}); err != nil {
		t.Fatal(err)
	}
	return Config{NodeID: "n1", DataDir: dir.Path, Addr: addrAuto, Logger: slog.New(slog.DiscardHandler)}
}

// completeInNamespace completes c in a new network namespace, after running ip with each of the commands.
func completeInNamespace(t *testing.T, c Config, commands string) Config {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so the thread exits with its namespace
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			t.Error(err)
			return
		}

		const link = "link add eth0 type veth peer name wire\nlink set wire up\nlink set eth0 up\n"
		for command := range strings.Lines(link + commands) {
			if out, err := exec.Command("ip", strings.Fields(command)...).CombinedOutput(); err != nil {
				t.Errorf("ip %s: %v: %s", command, err, out)
			}
		}
		c = c.Complete()
	}()

	<-done
	return c
}

func TestAddrAutoKeepsTheIPVersionOfAMember(t *testing.T) {
	testutil.SlowTier(t)
	if os.Getuid() != 0 {
		testutil.Missing(t, "a network namespace needs root")
	}

	const (
		v4      = "addr add 10.9.8.7/24 dev eth0\nroute add default via 10.9.8.1\n"
		v6      = "addr add fd00::7/64 dev eth0 nodad\nroute add default via fd00::1\n"
		localV4 = "addr add 169.254.8.7/16 dev eth0\nroute add default dev eth0\n"
		localV6 = "addr add fe80::7/64 dev eth0 nodad\nroute add default via fe80::1 dev eth0\n"
	)

	for name, tc := range map[string]struct{ registered, addr, apiAddr, network, want string }{
		"IPv6 comes up first":   {registered: "10.9.8.7:7480", network: v6, want: addrAuto},
		"IPv4 comes up first":   {registered: "[fd00::7]:7480", network: v4, want: addrAuto},
		"IPv4 is added":         {registered: "[fd00::7]:7480", network: v4 + v6, want: "fd00::7"},
		"new IPv4 address":      {registered: "10.1.1.1:7480", network: v4 + v6, want: "10.9.8.7"},
		"DHCP is late":          {registered: "10.9.8.7:7480", network: localV4, want: addrAuto},
		"SLAAC is late":         {registered: "[fd00::7]:7480", network: localV6, want: addrAuto},
		"link-local member":     {registered: "169.254.8.7:7480", network: localV4, want: "169.254.8.7"},
		"unregistered, on both": {network: v4 + v6, want: "10.9.8.7"},
		"unregistered, on IPv6": {network: v6, want: "fd00::7"},
		"explicit address":      {registered: "10.9.8.7:7480", addr: "fd00::7", network: v6, want: "fd00::7"},
		"API on the other version": {
			registered: "[fd00::7]:7480", apiAddr: "[fd00::7]:7480", network: v4 + v6, want: "10.9.8.7",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := memberConfig(t, tc.registered)
			c.APIAddr = tc.apiAddr
			if tc.addr != "" {
				c.Addr = tc.addr
			}

			c = completeInNamespace(t, c, tc.network)
			if c.Addr != tc.want {
				t.Errorf("Addr = %q, want %q", c.Addr, tc.want)
			}
			if tc.want != addrAuto {
				return
			}

			c = completeInNamespace(t, c, v4+v6)
			if c.APIAddr != tc.registered {
				t.Errorf("APIAddr = %q once the network is up, want %q", c.APIAddr, tc.registered)
			}
		})
	}
}

func TestNewMemberKeepsTheIPVersionWithWhichItJoined(t *testing.T) {
	peers := []fsm.Node{{ID: "n0", APIAddr: "10.9.8.6:7480"}, {ID: "n1", APIAddr: "10.9.8.7:7480"}}
	for registered, want := range map[string]string{"": "10.9.8.7", "[fd00::7]:7480": "fd00::7"} {
		dir := datadir.Dir{Path: t.TempDir()}
		identity := datadir.Identity{ClusterID: "c", NodeID: "n1", Peers: peers, RegisteredAddr: registered}
		if err := dir.SaveIdentity(identity); err != nil {
			t.Fatal(err)
		}

		if got := (Config{DataDir: dir.Path}).registeredIP(); got.String() != want {
			t.Errorf("registered at %q: IP = %s, want %s", registered, got, want)
		}
	}
}

// addrAfter returns a replacement for Complete that finds an address once the delay has passed.
func addrAfter(delay time.Duration) func(Config) Config {
	due := time.Now().Add(delay)
	return func(c Config) Config {
		if time.Now().After(due) {
			c.Addr = "10.9.8.7"
		}
		return c
	}
}

func TestMemberWaitsForItsAddress(t *testing.T) {
	for name, tc := range map[string]struct {
		systemd, relieve bool
		delay            time.Duration
		wantErr          bool
	}{
		"late at boot":             {systemd: true, delay: 3 * time.Second},
		"gone, under systemd":      {systemd: true, delay: time.Minute, wantErr: true},
		"nothing would restart it": {delay: time.Hour},
		"reload":                   {relieve: true, delay: time.Second, wantErr: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("NOTIFY_SOCKET", "")
			if tc.systemd {
				t.Setenv("NOTIFY_SOCKET", t.TempDir()+"/notify")
			}

			var log bytes.Buffer
			c := memberConfig(t, "10.9.8.7:7480")
			c.TakeOver = tc.relieve
			c.Logger = slog.New(slog.NewTextHandler(&log, nil))

			synctest.Test(t, func(t *testing.T) {
				got, err := c.waitForAddr(t.Context(), addrAfter(tc.delay))
				if (err != nil) != tc.wantErr || (got.Addr == addrAuto) != tc.wantErr {
					t.Fatalf("Addr = %q, error = %v; want an error: %t", got.Addr, err, tc.wantErr)
				}

				explanation := log.String()
				if err != nil {
					explanation = err.Error()
				}
				if strings.Count(explanation, "no IPv4 address") != 1 || !strings.Contains(explanation, "--addr IP") {
					t.Errorf("explanation = %q, want the reason once, and the remedy", explanation)
				}
			})
		})
	}
}

func TestWaitForAddressEndsWithItsContext(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "")
	c := memberConfig(t, "10.9.8.7:7480")

	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		if _, err := c.waitForAddr(ctx, addrAfter(time.Hour)); !errors.Is(err, errStoppedWaiting) {
			t.Errorf("error = %v, want %v", err, errStoppedWaiting)
		}
	})
}
