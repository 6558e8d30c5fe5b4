package local

import (
	"os/exec"
	"runtime"
	"syscall"
)

// Start starts a program that ends with this process at the latest, however that ends. wait
// returns when it has ended.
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
		// The kernel takes the end of the thread that starts it for that of the parent.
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
