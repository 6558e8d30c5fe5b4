package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/klauspost/compress/gzip"

	"orch/agent/lib/disk"
)

const (
	// maxFileText is the most output in one file, in bytes. Small files let a search skip most of a long
	// log, and the size limit delete only its beginning.
	maxFileText = 8 << 20
	// A log of more than smallLog bytes is copied only after repairDelay, when the container's
	// replacement has started. The engine needs a core for a second or two to send it.
	smallLog    = 128 << 10
	repairDelay = 2 * time.Second
	// RotatedLog is the size, as StoredSize counts it, from which Docker may have dropped a container's
	// oldest output. It then has at least two files of 10 MB, some of which are escape characters.
	RotatedLog = 16 << 20
)

// StoredSize estimates the bytes that Docker needs for a line.
func StoredSize(text []byte) int { return len(text) + 70 }

// logCopy turns the output of one container into files.
type logCopy struct {
	archive *Archive
	ctx     context.Context

	file       File
	text       bytes.Buffer
	start      time.Time // of the first line
	storedSize int
	isLarge    bool // it holds Archive.largeCopy
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func (a *Archive) copyLog(c Container, read func(context.Context, io.Writer) error, opened func()) {
	ctx, cancel := context.WithTimeout(a.copyCtx, copyTimeout)
	defer cancel()

	l := &logCopy{archive: a, ctx: ctx, file: File{Container: c}}
	lines := &Splitter{Timed: a.cfg.Timed, Each: l.add}
	err := read(ctx, writerFunc(func(p []byte) (int, error) {
		opened()
		return lines.Write(p)
	}))

	err = errors.Join(cmp.Or(err, ctx.Err()), lines.Flush())
	if l.text.Len() > 0 {
		l.store()
	}

	if l.isLarge {
		<-a.largeCopy
	}
	if err != nil {
		a.cfg.Logger.Warn("failed to keep the output of a container", "service", c.Service.Name, "replica", c.Replica, "reason", err)
		a.recordMissing(c.Service, time.Now())
	} else if l.storedSize >= RotatedLog {
		a.recordMissing(c.Service, l.start)
	}
}

func (l *logCopy) add(stamp, text []byte) error {
	first, last := l.file.Created, time.Now()
	if len(stamp) > 0 {
		first = StampTime(stamp)
		last = first
		l.text.Write(stamp)
		l.text.WriteByte(' ')
	}

	l.text.Write(text)
	l.text.WriteByte('\n')

	// Standard output and standard error may be slightly out of order.
	if l.file.First.IsZero() || first.Before(l.file.First) {
		l.file.First, l.start = first, cmp.Or(l.start, first)
	}
	if last.After(l.file.Last) {
		l.file.Last = last
	}

	if l.storedSize += StoredSize(text); l.storedSize > smallLog && !l.isLarge {
		if err := l.waitForTurn(); err != nil {
			return err
		}
	}

	if int64(l.text.Len()) >= min(maxFileText, l.archive.cfg.MaxSize/8) {
		l.store()
	}

	return nil
}

func (l *logCopy) waitForTurn() error {
	select {
	case <-time.After(repairDelay):
	case <-l.archive.stopping:
	}
	select {
	case l.archive.largeCopy <- struct{}{}:
		l.isLarge = true
		return nil
	case <-l.ctx.Done():
		return l.ctx.Err()
	}
}

// store writes the lines so far as one file.
func (l *logCopy) store() {
	if err := l.archive.writeFile(l.file, l.text.Bytes(), disk.WriteAtomically); err != nil {
		l.archive.recordMissing(l.file.Service, l.file.Last)
	}
	l.text.Reset()
	l.file = File{Container: l.file.Container, Part: l.file.Part + 1}
}

var errDiskShort = errors.New("the disk is almost full")

// writeFile compresses text and passes it to write. It logs the first of a series of failures.
func (a *Archive) writeFile(f File, text []byte, write func(path string, content []byte) error) (err error) {
	a.diskMu.Lock()
	defer a.diskMu.Unlock()
	defer func() {
		if err != nil && !a.failing {
			a.cfg.Logger.Warn("cannot keep the output of removed containers", "directory", a.cfg.Dir, "reason", err)
		}
		a.failing = err != nil
	}()

	var content bytes.Buffer
	compressor := gzip.NewWriter(&content)
	compressor.Write(text) // writing to a buffer does not fail
	compressor.Close()

	dir := filepath.Join(a.cfg.Dir, f.Service.dir())
	if _, err := os.Stat(filepath.Join(dir, serviceFile)); err != nil { // a user may have deleted the directory
		delete(a.saved, f.Service.dir())
	}

	if err := a.saveService(f.Service.dir()); err != nil {
		return err
	}

	size := sizeOnDisk(int64(content.Len()))
	if a.used < 0 || a.used+size > a.sizeLimit(a.used) {
		a.pruneLocked(size)
	}
	if a.used+size > a.sizeLimit(a.used) {
		return errDiskShort
	}

	a.used += size
	return write(filepath.Join(dir, f.name()), content.Bytes())
}
