package testutil

import (
	"os/exec"
	"runtime"
	"syscall"
)

// Start starts a command that is killed when this process exits for any reason. wait waits for the
// command to exit.
func Start(cmd *exec.Cmd) (wait func() error, err error) {
	var attr syscall.SysProcAttr
	if cmd.SysProcAttr != nil {
		attr = *cmd.SysProcAttr
	}
	attr.Pdeathsig = syscall.SIGKILL
	cmd.SysProcAttr = &attr
	started, done := make(chan error, 1), make(chan struct{})
	var waitErr error
	go func() {
		// The kernel sends Pdeathsig when the thread that started the child exits.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer close(done)
		err := cmd.Start()
		started <- err
		if err == nil {
			waitErr = cmd.Wait()
		}
	}()
	return func() error { <-done; return waitErr }, <-started
}
