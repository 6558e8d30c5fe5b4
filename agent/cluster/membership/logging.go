package membership

import (
	"context"
	"log/slog"
	"maps"
	"regexp"
	"strings"
	"sync"
	"time"
)

const (
	// repeatInterval is how often a recurring warning is logged.
	repeatInterval = time.Minute
	// maxDistinctWarnings limits how many different warnings are logged per repeatInterval, because
	// anyone who sends packets can cause any number of them. The rest are logged at debug level.
	maxDistinctWarnings = 32
)

// logWriter forwards memberlist's log lines, which start with a level in brackets, to slog.
// memberlist recovers from the errors that it logs, so nothing is logged above Warn. A warning is
// logged when it first occurs and then once a minute.
type logWriter struct {
	log *slog.Logger

	mu   sync.Mutex
	seen map[string]time.Time
}

func newLogWriter(log *slog.Logger) *logWriter {
	return &logWriter{log: log, seen: map[string]time.Time{}}
}

// digits matches the parts that differ between repetitions of the same warning.
var digits = regexp.MustCompile(`\d+`)

func (w *logWriter) Write(p []byte) (int, error) {
	line := strings.TrimSpace(string(p))
	level, rest := slog.LevelDebug, line
	if tag, after, ok := strings.Cut(line, "] "); ok && strings.HasPrefix(tag, "[") {
		rest = after
		switch tag {
		case "[WARN", "[ERR", "[ERROR":
			level = slog.LevelWarn
		case "[INFO":
			level = slog.LevelInfo
		}
	}
	if level == slog.LevelWarn && !w.shouldLog(digits.ReplaceAllString(rest, "#"), time.Now()) {
		level = slog.LevelDebug
	}
	w.log.Log(context.Background(), level, "gossip: "+strings.TrimPrefix(rest, "memberlist: "))
	return len(p), nil
}

func (w *logWriter) shouldLog(key string, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if loggedAt, ok := w.seen[key]; ok && now.Sub(loggedAt) < repeatInterval {
		return false
	}
	if len(w.seen) >= maxDistinctWarnings {
		maps.DeleteFunc(w.seen, func(_ string, loggedAt time.Time) bool { return now.Sub(loggedAt) >= repeatInterval })
	}
	if len(w.seen) >= maxDistinctWarnings {
		return false
	}
	w.seen[key] = now
	return true
}
