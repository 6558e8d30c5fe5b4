package engine

import (
	"strings"
	"sync"
	"time"
)

// Ended is how a command in a container came to its end.
type Ended struct {
	Code   int    // its exit code
	Output string // the end of what it printed
	Late   bool   // it outlived its time, and was killed
}

const (
	// maxExecOutput is what is kept of a command's output, in bytes: a reason is shorter.
	maxExecOutput = 1 << 10
	// execPollInterval is the wait between two looks whether a command has begun, or ended: short
	// against the 0.1 s that a Docker Engine takes to start one.
	execPollInterval = 5 * time.Millisecond
	// execStartTimeout bounds the wait for the beginning of a command that is to be killed.
	execStartTimeout = 2 * time.Second
)

// tailBuffer keeps the last bytes written to it.
type tailBuffer struct {
	mu   sync.Mutex
	kept []byte
}

func (e *tailBuffer) Write(b []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.kept = append(e.kept, b...)
	if over := len(e.kept) - maxExecOutput; over > 0 {
		e.kept = append(e.kept[:0], e.kept[over:]...)
	}
	return len(b), nil
}

func (e *tailBuffer) String() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return strings.ToValidUTF8(strings.TrimSpace(string(e.kept)), "")
}
