package consensus

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	// repeatInterval is how often a recurring warning is logged. Raft warns about every failed
	// heartbeat, which is ten times a second for each lost peer.
	repeatInterval = time.Minute
	// maxTrackedWarnings limits how many distinct warnings are remembered.
	maxTrackedWarnings = 256
)

// raftLogger forwards Raft's log messages to slog. Raft recovers from the errors that it logs, so
// nothing is logged above Warn. A warning is logged when it first occurs and then once a minute.
type raftLogger struct {
	log *slog.Logger

	mu   sync.Mutex
	seen map[string]*warningState
}

type warningState struct {
	loggedAt time.Time
	dropped  int
}

func newRaftLogger(log *slog.Logger) *raftLogger {
	return &raftLogger{log: log, seen: map[string]*warningState{}}
}

// named returns an hclog.Logger with the given name that writes to rl.
func (rl *raftLogger) named(name string) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: name, Output: io.Discard, Level: hclog.Off})
	l.RegisterSink(rl)
	return l
}

// Accept implements hclog.SinkAdapter.
func (rl *raftLogger) Accept(name string, level hclog.Level, msg string, args ...any) {
	slogLevel := slog.LevelDebug
	switch level {
	case hclog.Info:
		slogLevel = slog.LevelInfo
	case hclog.Warn, hclog.Error:
		slogLevel = slog.LevelWarn
		if isStartupWarning(msg) {
			slogLevel = slog.LevelInfo
		}
	}

	if !rl.log.Enabled(context.Background(), slogLevel) {
		return
	}

	attrs := []slog.Attr{slog.String("from", name)}
	key := msg
	for i := 0; i+1 < len(args); i += 2 {
		k, v := fmt.Sprint(args[i]), formatValue(args[i+1])
		if k == "peer" || k == "server-id" || k == "target" {
			key += " " + v
		}
		attrs = append(attrs, slog.String(k, v))
	}

	if slogLevel == slog.LevelWarn {
		dropped, ok := rl.shouldLog(key, time.Now())
		if !ok {
			return
		}
		if dropped > 0 {
			attrs = append(attrs, slog.Int("repeated", dropped))
		}
	}
	rl.log.LogAttrs(context.Background(), slogLevel, "raft: "+msg, attrs...)
}

// isStartupWarning reports whether msg is a warning that Raft logs for every new node and that
// needs no attention: the node is in no cluster yet, or has just joined one.
func isStartupWarning(msg string) bool {
	switch msg {
	case "no known peers, aborting election", "failed to get previous log", "appendEntries rejected, sending older logs":
		return true
	}
	return false
}

func formatValue(v any) string {
	if f, ok := v.(hclog.Format); ok && len(f) > 0 {
		return fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
	}
	return fmt.Sprint(v)
}

// shouldLog reports whether a warning should be logged now, and how many times it was suppressed
// since it was last logged.
func (rl *raftLogger) shouldLog(key string, now time.Time) (dropped int, ok bool) {
	rl.mu.Lock()
	defer rl.mu.Unlock()
	r := rl.seen[key]
	if r == nil {
		if len(rl.seen) >= maxTrackedWarnings {
			clear(rl.seen)
		}
		rl.seen[key] = &warningState{loggedAt: now}
		return 0, true
	}
	if now.Sub(r.loggedAt) < repeatInterval {
		r.dropped++
		return 0, false
	}
	dropped = r.dropped
	*r = warningState{loggedAt: now}
	return dropped, true
}
