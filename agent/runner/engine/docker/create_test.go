package docker

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"orch/fsm/appspec"
	"orch/scripts/testkit/enginetest"
	"orch/scripts/testkit/testutil"
)

// engineWithoutCPUQuota starts a real engine in a mount namespace that lacks the cpu controller.
func engineWithoutCPUQuota(t *testing.T) *testutil.Engine {
	t.Helper()
	const controller = "/sys/fs/cgroup/cpu"
	if _, err := os.Stat(filepath.Join(controller, "cpu.cfs_quota_us")); err != nil || os.Geteuid() != 0 {
		testutil.NotApplicable(t, "hiding the cpu controller from one engine needs root and cgroup v1")
	}
	runtime.LockOSThread() // never unlocked, so the thread and its namespace end with the test
	mustAll(t, unix.Unshare(unix.CLONE_NEWNS))
	mustAll(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, "")) // so that the machine keeps its mount
	mustAll(t, unix.Unmount(controller, unix.MNT_DETACH))
	return testutil.EngineForTest(t, testutil.SelectedEngine())
}

func TestEngineWithoutCPUQuota(t *testing.T) {
	newTestDocker(t)
	archive := filepath.Join(t.TempDir(), "image.tar")
	dockerCLI(t, "save", "-o", archive, enginetest.Service.Image)
	t.Setenv("DOCKER_HOST", engineWithoutCPUQuota(t).Host)
	dockerCLI(t, "load", "-i", archive)
	b := dockerFixture(t)
	var log bytes.Buffer
	b.Engine.(*Engine).ConfigureVolumes(VolumeConfig{Logger: slog.New(slog.NewTextHandler(&log, nil))})

	s := b.Spec(t)
	s.NanoCPUs = 5e8
	if _, err := b.Run(t.Context(), s); err == nil || !strings.Contains(err.Error(), "resources.cpus is 0.5") {
		t.Errorf("Run with a chosen limit = %v, want an error that names resources.cpus", err)
	}

	s.NanoCPUs = int64(appspec.Spec{}.WithDefaults().Resources.CPUs * 1e9)
	c := b.MustRun(t, s)
	enginetest.WaitForHello(t, enginetest.HostAddr(s), s.Name)
	if got := dockerCLI(t, "inspect", "-f", "{{.HostConfig.Memory}} {{.HostConfig.PidsLimit}}", c.ID); got != "67108864 64" {
		t.Errorf("memory and pids limits = %s, want them kept", got)
	}
	if !strings.Contains(log.String(), "without a CPU limit") {
		t.Errorf("log = %q, want a warning", &log)
	}
}
