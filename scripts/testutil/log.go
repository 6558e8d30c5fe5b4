package testutil

import (
	"io"
	"log/slog"
	"sync"
	"testing"
)

// Logger returns a logger that writes to the test's output at the given level, or at Info with -v.
// It discards messages from goroutines that outlive the test.
func Logger(t testing.TB, level slog.Level) *slog.Logger {
	if testing.Verbose() {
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

func (o *testWriter) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.w.Write(p)
}

func (o *testWriter) detach() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.w = io.Discard
}
