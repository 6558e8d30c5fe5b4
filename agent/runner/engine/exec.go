package engine

import (
	"strings"
	"sync"
	"time"
)

// ExecResult is the result of a command that ran in a container.
type ExecResult struct {
	Code     int    // exit code
	Output   string // the tail of its output
	TimedOut bool   // it timed out and was killed
}

// maxExecOutput is how many bytes of a command's output are kept. It is more than fits in a reason.
const maxExecOutput = 1 << 10

const (
	// execPollInterval is the time between checks of whether a command has started or exited. It is
	// short compared with the 0.1 s that Docker takes to start one.
	execPollInterval = 5 * time.Millisecond
	// execStartTimeout limits the wait for a command to start so that it can be killed.
	execStartTimeout = 2 * time.Second
)

// tailBuffer keeps the last maxExecOutput bytes written to it.
type tailBuffer struct {
	mu   sync.Mutex
	kept []byte
}

func (t *tailBuffer) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.kept = append(t.kept, b...)
	if over := len(t.kept) - maxExecOutput; over > 0 {
		t.kept = append(t.kept[:0], t.kept[over:]...)
	}
	return len(b), nil
}

func (t *tailBuffer) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.ToValidUTF8(strings.TrimSpace(string(t.kept)), "")
}
