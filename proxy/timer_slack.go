package proxy

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// TimerSlack is how late a thread's sleep may end, so that the kernel wakes for several at once.
// The runtime's own monitor sleeps 20 µs at a time beside every message: that was a third of what
// a node at rest costs, and a tenth of a new connection. No clock of a node is as short as this.
const TimerSlack = time.Millisecond

// Tune prepares a process that serves requests: it sets the slack of every thread, and so of those
// to come. It changes nothing in a program with cgo, as tests with the race detector are.
func Tune() {
	syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(TimerSlack), 0)
}
