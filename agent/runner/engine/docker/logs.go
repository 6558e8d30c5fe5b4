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
	"sync"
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
	text      []byte // valid only during the call that gets it
}

// logSource is the log of one container.
type logSource struct {
	id       string
	path     logPath
	hasFiles bool // path may be read, if orchd can open it
}

// logRange selects the pieces to read, beside lineJoiner.notBefore.
type logRange struct {
	last   int // 0 means all
	follow bool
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

	out := logLineWriter{w: w}
	running := c.State != nil && c.State.Running
	j := lineJoiner{terminal: c.Config != nil && c.Config.Tty, skipUnfinished: running && (o.Follow || o.SkipUnfinished)}
	j.emit = func(l logLine) error { return out.write(l, o) }

	src := logSource{id: id}
	src.path, src.hasFiles = logPathOf(c)

	if o.Lines > 0 {
		var next time.Time
		if next, err = d.readLastLines(ctx, src, o.Lines, j); next.After(o.Since) {
			o.Since = next
		}
	}

	follows := o.Follow && running
	if err == nil && (o.Lines <= 0 || follows) {
		if from := o.Since.Add(-logLookback); from.Unix() > 0 {
			j.notBefore = from
		}
		j.gaps = logGaps{report: o.Lost, since: o.Since, isOpen: o.Resumes}
		j.skipUnfinished = j.skipUnfinished && !o.Follow // following ends with the container
		err = d.readLog(ctx, src, logRange{follow: follows}, &j)
	}
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("logs of %.12s: %w", id, err)
	}

	return nil
}

// logLineWriter formats lines in a buffer that it reuses.
type logLineWriter struct {
	w      io.Writer
	buffer []byte
}

func (lw *logLineWriter) write(l logLine, o engine.Output) error {
	at := time.Unix(0, l.at).UTC()
	if at.Before(o.Since) {
		return nil
	}

	if o.Times {
		lw.buffer = append(appendLogTime(lw.buffer[:0], at), l.text...)
		l.text = lw.buffer
	}
	_, err := lw.w.Write(l.text)
	return err
}

// appendLogTime appends a time in UTC in logTimeLayout, for which the package time has no fast path.
func appendLogTime(b []byte, at time.Time) []byte {
	b = at.AppendFormat(b, time.RFC3339)
	zone := len(b) - 1

	b = strconv.AppendInt(b[:zone], int64(time.Second)+int64(at.Nanosecond()), 10)
	b[zone] = '.' // in place of the 1 that has kept the leading zeros
	return append(b, "Z "...)
}

// readLastLines emits the last n lines, and returns the time from which newer ones follow. Docker
// counts pieces, so it asks for more until all the lines are known to be whole.
func (d *Engine) readLastLines(ctx context.Context, src logSource, n int,
	out lineJoiner) (next time.Time, err error) {
	for pieces := n + tailMargin; ; pieces *= 4 {
		j, lines := out, []logLine{}
		j.emit = func(l logLine) error {
			l.text = bytes.Clone(l.text)
			lines = append(lines[max(0, len(lines)+1-n):], l)
			return nil
		}
		err = d.readLog(ctx, src, logRange{last: pieces}, &j)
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

func (d *Engine) readLog(ctx context.Context, src logSource, want logRange, j *lineJoiner) (err error) {
	var files []*logFile
	if src.hasFiles {
		files, _ = src.path.openBetweenRotations(ctx) // the API needs no access, and knows why a log is missing
	}

	streams := j.newStreams()
	if len(files) > 0 {
		err = d.readLogFiles(ctx, src, files, want, streams)
	} else {
		err = d.requestLog(ctx, src.id, want, streams)
	}
	if err != nil || j.skipUnfinished {
		return err
	}

	return cmp.Or(streams.stdout.endLine(), streams.stderr.endLine())
}

// readLogFiles closes the files.
func (d *Engine) readLogFiles(ctx context.Context, src logSource, files []*logFile, want logRange,
	streams logStreams) error {
	for len(files) > 1 && files[0].info.ModTime().Before(streams.stdout.notBefore) {
		files[0].Close()
		files = files[1:]
	}

	r := newLogFileReader(streams)
	if want.follow {
		var waiting sync.WaitGroup
		defer waiting.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		exited := make(chan error, 1)
		waiting.Go(func() { exited <- d.waitUntilLogEnds(ctx, src.id) })
		return r.follow(ctx, src.path, files, exited)
	}

	defer closeLogFiles(files)
	if want.last > 0 {
		if err := seekLastRecords(files, want.last); err != nil {
			return err
		}
	}
	return r.readSnapshot(ctx, files)
}

// waitUntilLogEnds relies on Docker to write a container's last output before it reports the exit.
func (d *Engine) waitUntilLogEnds(ctx context.Context, id string) error {
	exited, failed := d.api().ContainerWait(ctx, id, container.WaitConditionNotRunning)
	select {
	case <-exited:
		return nil
	case err := <-failed:
		if errdefs.IsNotFound(err) {
			return nil
		}
		return classify(err)
	}
}

// requestLog reads a log through Docker's API.
func (d *Engine) requestLog(ctx context.Context, id string, want logRange, streams logStreams) error {
	stdout, stderr := streams.stdout, streams.stderr
	opts := container.LogsOptions{ShowStdout: true, ShowStderr: true, Timestamps: true, Follow: want.follow, Tail: "all"}
	if want.last > 0 {
		opts.Tail = strconv.Itoa(want.last)
	}
	if !stdout.notBefore.IsZero() {
		opts.Since = stdout.notBefore.UTC().Format(time.RFC3339Nano)
	}
	if want.follow && stdout.gaps.report != nil {
		stdout.emit = endingWhenBehind(stdout.emit)
	}

	r, err := d.api().ContainerLogs(ctx, id, opts)
	if errdefs.IsConflict(err) { // it is being removed
		return fmt.Errorf("%w: %w", engine.ErrNotFound, err)
	} else if err != nil {
		return classify(err)
	}
	defer r.Close()

	if stdout.terminal { // a terminal has one stream, which is not multiplexed
		pieces := bufio.NewScanner(r)
		for pieces.Split(scanTerminalPiece); err == nil && pieces.Scan(); {
			_, err = stdout.Write(pieces.Bytes())
		}
		return cmp.Or(err, pieces.Err())
	}

	_, err = stdcopy.StdCopy(stdout, stderr, r)
	return err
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

// lineJoiner joins the pieces of one read into lines.
type lineJoiner struct {
	terminal, skipUnfinished bool
	notBefore                time.Time // older pieces belong to a line whose start Docker has left out
	emit                     func(logLine) error
	gaps                     logGaps

	pieces    int
	newest    int64 // the time of the lines so far
	wholeFrom int64 // lines that began from then on have their start in the response
}

// logGaps reports the periods whose pieces Docker has deleted before they were read.
type logGaps struct {
	report func(after, before time.Time) // may be nil
	since  time.Time                     // earlier pieces are not missed
	// isOpen is set if pieces are missing before the next one, unless that is from before since.
	isOpen bool
	last   time.Time // of the previous piece
}

func (g *logGaps) addPiece(at time.Time) {
	if g.isOpen && g.report != nil && !at.Before(g.since) {
		if g.last.Before(g.since) {
			g.last = g.since
		}
		g.report(g.last, at)
	}
	g.isOpen, g.last = false, at
}

// logStreams are the two streams of a lineJoiner.
type logStreams struct{ stdout, stderr *logStream }

func (j *lineJoiner) newStreams() logStreams {
	return logStreams{&logStream{lineJoiner: j}, &logStream{lineJoiner: j}}
}

// noteGap drops the unfinished lines, whose ends are among the missing pieces.
func (s logStreams) noteGap() {
	s.stdout.line, s.stderr.line = logLine{}, logLine{}
	s.stdout.gaps.isOpen = true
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
	if err != nil {
		return 0, err
	}
	return len(piece), s.addPiece(at, text)
}

func (s *logStream) addPiece(at time.Time, text []byte) (err error) {
	s.pieces++
	s.gaps.addPiece(at)
	if at.Before(s.notBefore) {
		return nil
	}

	began, hasNewline := at.UnixNano(), bytes.HasSuffix(text, []byte("\n"))
	ends := hasNewline || len(text) < logPieceSize // a short piece is the last output before an exit
	if s.hadNewline && s.wholeFrom == 0 {
		s.wholeFrom = began
	}

	s.hadNewline = s.hadNewline || ends
	if hasNewline && len(s.line.text) == 0 {
		s.newest = max(s.newest, began)
		return s.emit(logLine{began, began, text})
	}

	if len(s.line.text)+len(bytes.TrimRight(text, "\r\n")) > engine.MaxLogLine {
		err = s.endLine()
	}

	s.line.began, s.line.text = began, append(s.line.text, text...)
	if ends && err == nil {
		err = s.endLine()
	}

	return err
}

func (s *logStream) endLine() error {
	l := s.line
	if len(l.text) == 0 {
		return nil
	}
	s.line, s.newest = logLine{}, max(l.began, s.newest+1)
	return s.emit(logLine{l.began, s.newest, append(bytes.TrimSuffix(l.text, []byte("\n")), '\n')})
}
