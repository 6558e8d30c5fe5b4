package testutil

import (
	"flag"
	"io"
	"log/slog"
	"sync"
	"testing"
)

// Verbose reports whether the tests run with -v. Unlike testing.Verbose, it is false with -json, which CI uses.
func Verbose() bool {
	v := flag.Lookup("test.v")
	return v != nil && v.Value.String() == "true"
}

// Logger returns a logger that writes to the test's output at the given level, or at Info with -v.
// It discards messages from goroutines that outlive the test.
func Logger(t testing.TB, level slog.Level) *slog.Logger {
	if Verbose() {
		level = min(level, slog.LevelInfo)
	}
	w := &testWriter{w: t.Output()}
	t.Cleanup(w.detach)
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: level}))
}

type testWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (t *testWriter) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.w.Write(p)
}

func (t *testWriter) detach() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.w = io.Discard
}
