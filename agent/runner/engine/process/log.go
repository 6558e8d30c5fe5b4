package process

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"orch/agent/runner/engine"
)

// followInterval is the time between polls of a followed log.
const followInterval = 50 * time.Millisecond

// logFiles returns a container's log files, newest first.
func logFiles(path string, files int) []string {
	out := []string{path}
	for i := 1; i < files; i++ {
		out = append(out, path+"."+strconv.Itoa(i))
	}
	return out
}

// rotateLog copies a log that exceeds size to the next file and truncates it. The process has it
// open for appending and continues at the start. Output written between the copy and the truncation
// is lost.
func rotateLog(path string, size int64, files int) error {
	info, err := os.Stat(path)
	if err != nil || info.Size() <= size {
		return err
	}
	names := logFiles(path, files)
	for i := len(names) - 1; i > 1; i-- {
		if err := os.Rename(names[i-1], names[i]); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	if len(names) > 1 {
		if err := keepTail(path, names[1], info.Size()-size); err != nil {
			return err
		}
	}
	return os.Truncate(path, 0)
}

// keepTail copies everything after the first skip bytes, so that a burst of output does not push
// the copy over its limit. It begins with a whole line.
func keepTail(from, to string, skip int64) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()

	if _, err := in.Seek(skip-1, io.SeekStart); err != nil {
		return err
	}

	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()

	lines := bufio.NewReader(in)
	for err = bufio.ErrBufferFull; err == bufio.ErrBufferFull; {
		_, err = lines.ReadSlice('\n')
	}

	_, err = io.Copy(out, lines)
	return err
}

// Logs copies a container's output to w. Timestamps are not supported.
func (p *Engine) Logs(ctx context.Context, id string, o engine.Output, w io.Writer) error {
	if !o.Since.IsZero() {
		return engine.ErrNoTimes
	}
	c, err := p.find(id)
	if err != nil {
		return fmt.Errorf("logs: %w", err)
	}
	if err := p.copyLog(ctx, c, o.Follow, o.Lines, w); err != nil && ctx.Err() == nil {
		return fmt.Errorf("logs of %s: %w", c.Name, err)
	}
	return nil
}

func (p *Engine) copyLog(ctx context.Context, c *childProcess, follow bool, tail int, w io.Writer) error {
	var old []byte // at most the spec's log size times its number of files
	files := logFiles(c.logPath(p.cfg.Dir), c.LogMaxFiles)
	for i := len(files) - 1; i > 0; i-- {
		data, err := os.ReadFile(files[i])
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		old = append(old[:bytes.LastIndexByte(old, '\n')+1], data...) // a rotation drops the end of an unfinished line
	}

	f, err := os.Open(files[0])
	if errors.Is(err, os.ErrNotExist) {
		return nil // created, never started
	}
	if err != nil {
		return err
	}
	defer f.Close()

	current, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	if _, err := w.Write(lastLines(append(old, current...), tail)); err != nil {
		return err
	}

	tick := time.NewTicker(followInterval)
	defer tick.Stop()

	for offset := int64(len(current)); follow; {
		exited := false
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-c.done:
			exited = true // read once more for the last lines
		case <-tick.C:
		}

		info, err := f.Stat()
		if err != nil {
			return err
		}
		if info.Size() < offset { // it was rotated
			offset = 0
		}

		n, err := io.Copy(w, io.NewSectionReader(f, offset, info.Size()-offset))
		if err != nil {
			return err
		}

		offset += n
		follow = !exited
	}

	return nil
}

// lastLines returns the last n lines of data, or all of it if n is 0 or less.
func lastLines(data []byte, n int) []byte {
	if n <= 0 {
		return data
	}
	at := len(data)
	if at > 0 && data[at-1] == '\n' {
		at--
	}
	for ; n > 0 && at >= 0; n-- {
		at = bytes.LastIndexByte(data[:at], '\n')
	}
	return data[at+1:]
}
