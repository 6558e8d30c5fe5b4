package testutil

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// browserVariable names the browser that the test binary executes instead of running tests.
const browserVariable = "ORCH_TEST_BROWSER"

// Browser returns the program that starts a headless Chromium, and the environment variable that it
// needs. TestMain must call ExecBrowserIfRequested. Without Chromium the test is skipped, or fails
// in CI.
func Browser(t testing.TB) (program, env string) {
	t.Helper()
	SlowTier(t)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return self, browserVariable + "=" + path
		}
	}
	Missing(t, "no Chromium is installed (apt-get install chromium-headless-shell)")
	return "", ""
}

// ExecBrowserIfRequested does not return in a process that was started as Browser says.
func ExecBrowserIfRequested() {
	if program := os.Getenv(browserVariable); program != "" {
		panic(execBrowser(program))
	}
}

// execBrowser executes a browser that cannot open netlink sockets. Through netlink, Chromium
// notices every container that starts on this host and aborts its requests, even to loopback
// (ERR_NETWORK_CHANGED). No flag disables that.
func execBrowser(program string) error {
	const (
		load, jumpIfEqual, ret = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, unix.BPF_RET | unix.BPF_K
		call, family           = 0, 16 // offsets in seccomp_data
	)
	filter := []unix.SockFilter{
		{Code: load, K: call},
		{Code: jumpIfEqual, K: unix.SYS_SOCKET, Jf: 3},
		{Code: load, K: family},
		{Code: jumpIfEqual, K: unix.AF_NETLINK, Jf: 1},
		{Code: ret, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EAFNOSUPPORT)},
		{Code: ret, K: unix.SECCOMP_RET_ALLOW},
	}
	runtime.LockOSThread() // the filter applies only to this thread
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	prog := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&prog))); errno != 0 {
		return errno
	}
	return syscall.Exec(program, append([]string{program}, os.Args[1:]...), os.Environ())
}
