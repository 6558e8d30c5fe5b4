package docker

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"orch/agent/runner/engine"
)

const (
	// Docker stores a long line in pieces. Each has the time of the first, and only the last has a newline.
	logPieceSize  = 16 << 10
	logTimeLayout = "2006-01-02T15:04:05.000000000Z "
	// logLookback is how long before Output.Since a line may have begun. Older ones are left out.
	logLookback = time.Minute
	// tailMargin is how many more pieces than lines are requested, to learn where the first line begins.
	tailMargin = 8
)

// logLine has two times, in Unix nanoseconds. began is Docker's. at is later if the other stream
// ended a line meanwhile, because readers merge and resume logs by time.
type logLine struct {
	began, at int64
	text      []byte
}

// Logs copies a container's standard output and error to w, as whole lines. It holds one unfinished
// line of each stream in memory, and the last lines that o asks for.
func (d *Engine) Logs(ctx context.Context, id string, o engine.Output, w io.Writer) error {
	if err := d.connect(ctx); err != nil {
		return err
	}

	c, err := d.api().ContainerInspect(ctx, id)
	if err != nil {
		return fmt.Errorf("logs of %.12s: %w", id, classify(err))
	}

	running := c.State != nil && c.State.Running
	j := lineJoiner{terminal: c.Config != nil && c.Config.Tty, skipUnfinished: running && (o.Follow || o.SkipUnfinished)}
	j.emit = func(l logLine) (err error) {
		if at := time.Unix(0, l.at).UTC(); !at.Before(o.Since) {
			if o.Times {
				l.text = append(at.AppendFormat(nil, logTimeLayout), l.text...)
			}
			_, err = w.Write(l.text)
		}
		return err
	}

	if o.Lines > 0 {
		var next time.Time
		if next, err = d.readLastLines(ctx, id, o.Lines, j); next.After(o.Since) {
			o.Since = next
		}
	}

	follows := o.Follow && running
	if err == nil && (o.Lines <= 0 || follows) {
		opts := container.LogsOptions{Follow: o.Follow, Tail: "all"}
		if from := o.Since.Add(-logLookback); from.Unix() > 0 {
			j.notBefore, opts.Since = from, from.UTC().Format(time.RFC3339Nano)
		}
		j.skipUnfinished = j.skipUnfinished && !o.Follow // following ends with the container
		err = d.readLog(ctx, id, opts, &j)
	}
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("logs of %.12s: %w", id, err)
	}

	return nil
}

// readLastLines emits the last n lines, and returns the time from which newer ones follow. Docker
// counts pieces, so it asks for more until all the lines are known to be whole.
func (d *Engine) readLastLines(ctx context.Context, id string, n int, out lineJoiner) (next time.Time, err error) {
	for pieces := n + tailMargin; ; pieces *= 4 {
		j, lines := out, []logLine{}
		j.emit = func(l logLine) error {
			lines = append(lines[max(0, len(lines)+1-n):], l)
			return nil
		}
		err = d.readLog(ctx, id, container.LogsOptions{Tail: strconv.Itoa(pieces)}, &j)
		mayBeCut := func(l logLine) bool { return j.wholeFrom == 0 || l.began < j.wholeFrom }
		reachedStart := j.pieces < pieces
		hasWholeLines := len(lines) == n && !slices.ContainsFunc(lines, mayBeCut)
		if err != nil || reachedStart || hasWholeLines {
			for ; err == nil && len(lines) > 0; lines = lines[1:] {
				err = out.emit(lines[0])
			}
			return time.Unix(0, j.newest+1), err
		}
	}
}

func (d *Engine) readLog(ctx context.Context, id string, opts container.LogsOptions, j *lineJoiner) error {
	opts.ShowStdout, opts.ShowStderr, opts.Timestamps = true, true, true
	r, err := d.api().ContainerLogs(ctx, id, opts)
	if errdefs.IsConflict(err) { // it is being removed
		return fmt.Errorf("%w: %w", engine.ErrNotFound, err)
	} else if err != nil {
		return classify(err)
	}
	defer r.Close()

	stdout, stderr := &logStream{lineJoiner: j}, &logStream{lineJoiner: j}
	if j.terminal { // a terminal has one stream, which is not multiplexed
		pieces := bufio.NewScanner(r)
		for pieces.Split(scanTerminalPiece); err == nil && pieces.Scan(); {
			_, err = stdout.Write(pieces.Bytes())
		}
		err = cmp.Or(err, pieces.Err())
	} else {
		_, err = stdcopy.StdCopy(stdout, stderr, r)
	}
	if err != nil || j.skipUnfinished {
		return err
	}

	return cmp.Or(stdout.endLine(), stderr.endLine())
}

// scanTerminalPiece is a bufio.SplitFunc. A piece ends with a newline, or where its time is repeated.
func scanTerminalPiece(data []byte, atEOF bool) (int, []byte, error) {
	const full = len(logTimeLayout) + logPieceSize
	end, line, err := bufio.ScanLines(data, atEOF)
	if rest := data[:cmp.Or(end, len(data))]; len(rest) > full {
		if i := bytes.Index(rest[full:], data[:len(logTimeLayout)]); i >= 0 {
			end = full + i
		}
	}
	if end > 0 {
		line = data[:end]
	}
	return end, line, err
}

// lineJoiner joins the pieces in one response from Docker into lines.
type lineJoiner struct {
	terminal, skipUnfinished bool
	notBefore                time.Time // older pieces belong to a line whose start Docker has left out
	emit                     func(logLine) error

	pieces    int
	newest    int64 // the time of the lines so far
	wholeFrom int64 // lines that began from then on have their start in the response
}

// logStream is standard output or error. Each Write takes one piece.
type logStream struct {
	*lineJoiner
	line       logLine // unfinished
	hadNewline bool
}

func (s *logStream) Write(piece []byte) (int, error) {
	stamp, text, _ := bytes.Cut(piece, []byte(" "))
	at, err := time.Parse(time.RFC3339Nano, string(stamp))
	s.pieces++
	if err != nil || at.Before(s.notBefore) {
		return len(piece), err
	}

	began, ends := at.UnixNano(), bytes.HasSuffix(text, []byte("\n"))
	if s.hadNewline && s.wholeFrom == 0 {
		s.wholeFrom = began
	}

	s.hadNewline = s.hadNewline || ends
	if ends && len(s.line.text) == 0 {
		s.newest = max(s.newest, began)
		return len(piece), s.emit(logLine{began, began, bytes.Clone(text)})
	}

	if len(s.line.text)+len(bytes.TrimRight(text, "\r\n")) > engine.MaxLogLine {
		err = s.endLine()
	}

	s.line.began, s.line.text = began, append(s.line.text, text...)
	if ends && err == nil {
		err = s.endLine()
	}

	return len(piece), err
}

func (s *logStream) endLine() error {
	l := s.line
	if len(l.text) == 0 {
		return nil
	}
	s.line, s.newest = logLine{}, max(l.began, s.newest+1)
	return s.emit(logLine{l.began, s.newest, append(bytes.TrimSuffix(l.text, []byte("\n")), '\n')})
}
