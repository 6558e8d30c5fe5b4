package engine

import (
	"io"
	"slices"
	"strings"
	"sync"
)

// ExecResult is the result of a command that ran in a container.
type ExecResult struct {
	Code     int    // exit code
	Output   string // the tail of its output
	TimedOut bool   // it timed out and was killed
}

// maxExecOutput is how many bytes of a command's output are kept. It is more than fits in a reason.
const maxExecOutput = 1 << 10

// TailBuffer keeps the last maxExecOutput bytes written to it.
type TailBuffer struct {
	mu   sync.Mutex
	kept []byte
}

func (t *TailBuffer) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.kept = append(t.kept, b...)
	if over := len(t.kept) - maxExecOutput; over > 0 {
		t.kept = append(t.kept[:0], t.kept[over:]...)
	}
	return len(b), nil
}

func (t *TailBuffer) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.ToValidUTF8(strings.TrimSpace(string(t.kept)), "")
}

// ExitCodeNotStarted is the exit code for a program that cannot be executed, as in a shell.
const ExitCodeNotStarted = 126

// Session is an interactive command in a container.
type Session struct {
	Command []string
	User    string // USER[:GROUP]; empty for the container's
	// Env, as NAME=VALUE, and WorkingDir override the container's.
	Env        []string
	WorkingDir string
	// Terminal allocates a TTY of the given Size, and Resized delivers size changes. With a TTY,
	// standard error is merged into Out.
	Terminal bool
	Size     Size
	Resized  <-chan Size
	In       io.Reader // nil for no input
	Out, Err io.Writer
	// OnStart is called when the command starts, before any of its output is written. It may be nil.
	OnStart func()
}

// ReportStart calls OnStart, if there is one.
func (s Session) ReportStart() {
	if s.OnStart != nil {
		s.OnStart()
	}
}

// Environment returns base with the session's variables. Of several values for a name, the last one counts.
func (s Session) Environment(base []string) []string {
	env := slices.Clone(base)
	for _, variable := range s.Env {
		name, _, _ := strings.Cut(variable, "=")
		env = slices.DeleteFunc(env, func(other string) bool { return strings.HasPrefix(other, name+"=") })
		env = append(env, variable)
	}
	return env
}

// Size is the size of a terminal in characters.
type Size struct{ Width, Height uint }
