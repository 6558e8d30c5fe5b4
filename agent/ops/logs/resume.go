package logs

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

const (
	logResumeInterval = 2 * time.Second
	// logResumeTail is the most missed lines that a resumed log catches up on.
	logResumeTail = 1000
)

// resumingLog follows the log of a container on another node. The container keeps running when orchd
// restarts there, so the end of a stream is not the end of the log.
type resumingLog struct {
	row   fsm.Container
	query api.LogQuery
	rows  func() []fsm.Container // the current rows of the service
	read  func(context.Context, api.LogQuery, io.Writer) error
	out   io.Writer

	lastLine string
	lastTime time.Time // zero if the lines have no timestamps
	// resuming is set until a new stream has passed the lines that were already written.
	resuming bool
}

// follow returns when ctx is done or the container has been replaced.
func (l *resumingLog) follow(ctx context.Context) {
	for q := l.query; ; {
		lines := (&lineWriter{w: l}).prefixed("") // not flushed, because the next stream repeats a partial line
		if err := l.read(ctx, q, lines); err != nil && ctx.Err() == nil && !l.resuming {
			l.report(err.Error())
		}
		if !l.waitToResume(ctx) {
			return
		}
		l.resuming = true
		if !l.lastTime.IsZero() {
			q.Tail = logResumeTail
		} else if l.lastLine != "" {
			q.Tail = 1
		}
	}
}

func (l *resumingLog) waitToResume(ctx context.Context) bool {
	for exists := true; exists; {
		if !backoff.Sleep(ctx, logResumeInterval) {
			return false
		}
		exists = false
		for _, row := range l.rows() {
			if rowLogSource(row) == rowLogSource(l.row) && row.Node == l.row.Node {
				if row.Observed == fsm.Running {
					return true
				}
				exists = true
			}
		}
	}
	return false
}

// Write takes one whole line.
func (l *resumingLog) Write(b []byte) (int, error) {
	line := string(b)
	if strings.HasPrefix(line, "orchd: ") { // the other node's error, which every attempt may repeat
		if l.resuming {
			return len(b), nil
		}
		return l.out.Write(b)
	}

	at := l.timeOf(line)
	if l.resuming {
		isOld := !l.lastTime.IsZero() && !at.After(l.lastTime)
		if line == l.lastLine || isOld {
			return len(b), nil
		}
		l.resuming = false
		l.report("the log continues after an interruption; lines may be missing")
	}

	l.lastLine, l.lastTime = line, at
	return l.out.Write(b)
}

// timeOf returns the time in "acts/3 | TIME text", or zero.
func (l *resumingLog) timeOf(line string) (at time.Time) {
	if l.query.Times {
		_, text, _ := strings.Cut(line, " | ")
		stamp, _, _ := strings.Cut(text, " ")
		at, _ = time.Parse(time.RFC3339Nano, stamp) // the process engine records none
	}
	return at
}

func (l *resumingLog) report(text string) {
	fmt.Fprintf(l.out, "orchd: %s/%d on %s: %s\n", l.row.Service, l.row.Number, l.row.Node, text)
}
