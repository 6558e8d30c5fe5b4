package proxy

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// TimerSlack is how late a thread may wake from sleep, which lets the kernel coalesce wakeups. The
// Go runtime's monitor thread sleeps in 20 µs steps around every message, which was a third of an
// idle node's CPU use and a tenth of the cost of a new connection. No timer in a node is this
// short.
const TimerSlack = time.Millisecond

// Tune sets the timer slack of all current threads, and thereby of future ones. It has no effect in
// a binary that uses cgo, such as a test with the race detector.
func Tune() {
	syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(TimerSlack), 0)
}
