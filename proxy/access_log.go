package proxy

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"orch/proxy/turns"
)

// accessLogEntry is one line of the access log.
type accessLogEntry struct {
	service, method, host, path, peer, id string
	number, code                          int
	took                                  time.Duration
	turn                                  uint64
	source                                turns.Source
}

const (
	// accessLogBuffer is how many entries can wait for a slow writer: 100 ms at 10,000 req/s.
	// Further entries are dropped and counted.
	accessLogBuffer = 1024
	// accessLogFlushTimeout limits the time for writing the remaining entries at shutdown.
	accessLogFlushTimeout = time.Second
)

// recordRequest counts a completed or abandoned request, and logs it if it is sampled.
func (p *Proxy) recordRequest(state *requestState, code int, method, target, peer, id string) {
	took := time.Since(state.start)
	if state.endUse != nil {
		state.endUse()
	}

	stats, number := &p.unrouted, 0
	if state.service != nil {
		stats = state.service.localStats
	}
	if state.servedBy != nil {
		stats, number = state.servedBy.stats, state.servedBy.Number
	}
	stats.record(code, took)
	p.recordOutcome(state, &stats.outcomes, RecordedRequest{Method: method, Target: target, ID: id, Status: code}, took)
	state.countSender(took)

	if p.cfg.AccessLog <= 0 || p.requestCount.Add(1)%uint64(p.cfg.AccessLog) != 0 {
		return
	}

	// The query may contain private data such as tokens, names and search terms.
	path, _, _ := strings.Cut(target, "?")
	// Clone the strings, because they point into a buffer that is reused.
	entry := accessLogEntry{
		method: strings.Clone(method), host: strings.Clone(state.host), path: strings.Clone(path), peer: peer,
		id: strings.Clone(id), number: number, code: code, took: took, turn: state.turn, source: state.source,
	}
	if state.service != nil {
		entry.service = strings.Clone(state.service.Name)
	}

	select {
	case p.accessLog <- entry:
	default:
		p.metrics.droppedLogs.Add(1)
	}
}

// startAccessLog writes the access log in the background, so that a blocked writer does not delay
// requests. The returned function flushes pending entries and stops it.
func (p *Proxy) startAccessLog() (stopAndFlush func()) {
	if p.cfg.AccessLog <= 0 {
		return func() {}
	}

	done, stop := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case entry := <-p.accessLog:
				entry.log(p.cfg.Logger)
				continue
			default:
			}

			select {
			case entry := <-p.accessLog:
				entry.log(p.cfg.Logger)
			case <-stop:
				return
			}
		}
	}()

	return func() {
		close(stop)
		select {
		case <-done:
		case <-time.After(accessLogFlushTimeout): // the writer is blocked; only its goroutine leaks
		}
	}
}

func (e accessLogEntry) log(l *slog.Logger) {
	l.LogAttrs(context.Background(), slog.LevelInfo, "request",
		slog.String("service", e.service), slog.Int("number", e.number), slog.String("method", e.method), slog.String("host", e.host), slog.String("path", e.path),
		slog.Int("status", e.code), slog.Duration("took", e.took), slog.String("peer", e.peer), slog.Uint64("turn", e.turn), slog.String("source", string(e.source)), slog.String("request_id", e.id))
}
