package docker

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/testutil"
)

func TestOptionsOfComposeServices(t *testing.T) {
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.Spec(t)
	withShell(t, &s)
	s.Writable, s.ImageTmp, s.AllowSetuid, s.MemoryBytes, s.SwapBytes, s.User = true, true, true, 64<<20, 32<<20, "1000"
	s.Tmpfs, s.TmpfsOptions = []string{"/a", "/b"}, map[string]string{"/a": "rw", "/b": "size=3m,exec,mode=700,uid=1000"}
	s.Groups, s.Sysctls, s.Hosts = []string{"44"}, map[string]string{"net.core.somaxconn": "777"}, []string{"node:host-gateway"}
	c := b.MustRun(t, s)
	for script, want := range map[string]string{
		`grep -c ' /tmp ' /proc/mounts`:                                 "0",
		`grep ' /a ' /proc/mounts | grep noexec | grep -vc size=65536k`: "1",
		`cp /bin/true /b && /b/true && stat -c '%a %u' /b`:              "700 1000",
		`df -k --output=size /b | tail -1`:                              "3072",
		`grep NoNewPrivs /proc/1/status | cut -f2`:                      "0",
		`id -G | grep -cw 44`:                                           "1",
		`cat /proc/sys/net/core/somaxconn`:                              "777",
		`cat /proc/sys/net/ipv4/ip_unprivileged_port_start`:             "0",
		`grep -cE '^[0-9.]+[[:space:]]node$' /etc/hosts`:                "1",
	} {
		if got, err := d.Exec(t.Context(), c.ID, []string{"sh", "-c", script}); err != nil || strings.TrimSpace(got.Output) != want {
			t.Errorf("%s: %q, %v; want %q", script, got.Output, err, want)
		}
	}
	if command, err := d.HealthCommand(t.Context(), c.ID); err != nil || command != nil {
		t.Errorf("HealthCommand = %q, %v; want none for an image without HEALTHCHECK", command, err)
	}
}

// A shell exits at once without an open input.
func TestContainerWithTerminalHasLogs(t *testing.T) {
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.Spec(t)
	shared := withShell(t, &s)
	s.TTY, s.StdinOpen = true, true
	s.Entrypoint = []string{"sh", "-c", "test -t 0 && echo terminal; read line; : > /shared/closed"}
	c := b.MustRun(t, s)
	testutil.WaitFor(t, "the output", func() bool {
		var out strings.Builder
		mustAll(t, d.Logs(t.Context(), c.ID, engine.Output{}, &out))
		return strings.TrimSpace(out.String()) == "terminal"
	})
	if _, err := os.Stat(filepath.Join(shared, "closed")); err == nil {
		t.Error("the container's input was closed")
	}
}

func TestEmptyEntrypointKeepsImageCommandAndHealthCheckIsFound(t *testing.T) {
	b := newVolumeFixture(t, `ENTRYPOINT ["/missing"]`, `CMD ["sleep", "600"]`, `HEALTHCHECK CMD test -d /proc`)
	d, s := b.d, b.rowSpec(t, "1", "")
	withShell(t, &s)
	s.Entrypoint, s.Command = []string{""}, []string{}
	c := b.MustRun(t, s)
	if got := processesIn(t, d, c.ID); got != "(sleep)" {
		t.Errorf("processes = %s, want the image's command", got)
	}
	want := []string{"/bin/sh", "-c", "test -d /proc"}
	if command, err := d.HealthCommand(t.Context(), c.ID); err != nil || !slices.Equal(command, want) {
		t.Errorf("HealthCommand = %q, %v; want %q", command, err, want)
	}
}

// A tmpfs below a volume with a nested VOLUME is mounted under another path.
func TestTmpfsKeepsItsOptionsInsideVolume(t *testing.T) {
	b := newVolumeFixture(t, "VOLUME /store/data")
	s := b.rowSpec(t, "1", "/store")
	withShell(t, &s)
	s.User, s.Tmpfs, s.TmpfsOptions = "app", []string{"/store/cache"}, map[string]string{"/store/cache": "size=3m"}
	got, err := b.d.Exec(t.Context(), b.MustRun(t, s).ID, []string{"sh", "-c", "df -k --output=size /store/cache | tail -1"})
	if err != nil || strings.TrimSpace(got.Output) != "3072" {
		t.Errorf("size = %q, %v; want 3072 KiB", got.Output, err)
	}
}
