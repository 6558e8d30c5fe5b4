package proxy

import (
	"errors"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

// TestTuneSetsTimerSlackOfAllThreads covers both existing and new threads.
func TestTuneSetsTimerSlackOfAllThreads(t *testing.T) {
	testutil.WithoutRace(t) // which needs cgo
	if _, _, err := syscall.AllThreadsSyscall(unix.SYS_GETPID, 0, 0, 0); errors.Is(err, syscall.ENOTSUP) {
		testutil.NotApplicable(t, "not supported with cgo")
	}
	Tune()
	var started, done sync.WaitGroup
	started.Add(8)
	for range 8 {
		done.Go(func() {
			runtime.LockOSThread() // the thread exits with this goroutine
			started.Done()
			started.Wait()
			if slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); err != nil || time.Duration(slack) != TimerSlack {
				t.Errorf("timer slack = %v, want %v: %v", time.Duration(slack), TimerSlack, err)
			}
		})
	}
	done.Wait()
}
