package handover

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// reexecEnv allows a process that runs without a service manager to restart itself. Its value
	// is the path of the PID file.
	reexecEnv = "ORCHD_STARTS_AGAIN"
	// waitForEnv holds the PID of the process that must exit before the new one starts.
	waitForEnv = "ORCHD_AFTER"
)

// AllowReexec returns the environment entry that allows a process to call Reexec. The new process
// writes its PID to file.
func AllowReexec(file string) string { return reexecEnv + "=" + file }

// CanReexec reports whether this process was started with AllowReexec.
func CanReexec() bool { return os.Getenv(reexecEnv) != "" }

// Reexec starts this binary again with the same arguments. The new process waits until this one has
// exited, for whatever reason.
func Reexec() error {
	binary, err := os.Executable()
	if err != nil {
		return fmt.Errorf("start the next process: %w", err)
	}
	cmd := exec.Command(binary, os.Args[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), waitForEnv+"="+strconv.Itoa(os.Getpid()))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the next process: %w", err)
	}
	return cmd.Process.Release()
}

// WaitForParent waits for the old process if this one was started by Reexec, and otherwise returns
// at once.
func WaitForParent() {
	parent, err := strconv.Atoi(os.Getenv(waitForEnv))
	os.Unsetenv(waitForEnv)
	if err != nil {
		return
	}
	waitForExit(parent)
	// The PID file is only for operators, so a failure to write it is ignored.
	_ = os.WriteFile(os.Getenv(reexecEnv), []byte(strconv.Itoa(os.Getpid())+"\n"), 0o600)
}

func waitForExit(pid int) {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return // it has exited
	}
	defer unix.Close(fd)
	for os.Getppid() == pid { // otherwise the PID has been reused
		_, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, -1)
		if err != unix.EINTR {
			return
		}
	}
}
