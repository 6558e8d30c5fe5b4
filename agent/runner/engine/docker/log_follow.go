package docker

import (
	"context"
	"errors"
	"math"
	"os"
	"slices"
	"sync"
	"time"

	"orch/agent/lib/backoff"
)

const (
	// logPollInterval is the time between looks at a followed log, and doubles up to quietLogPollInterval while
	// nothing changes. inotify would allow only 128 readers.
	logPollInterval      = 15 * time.Millisecond
	quietLogPollInterval = 120 * time.Millisecond
	// maxUnreadLogFiles bounds the files that wait for a slow reader, and so the disk space that it holds.
	maxUnreadLogFiles = 6
)

// logWatcher opens each new file of a log before Docker deletes it, however slowly the files are read.
type logWatcher struct {
	path    logPath
	changed chan struct{} // has a value if there may be more to read

	mu     sync.Mutex
	unread []*logFile // oldest first, without the one that is being read
	newest *logFile   // open until it has a successor
	size   int64      // of newest, at the last look
}

// follow reads the files, and those that Docker adds, until exited has a value, which it returns. It closes them.
func (r *logFileReader) follow(ctx context.Context, path logPath, files []*logFile, exited <-chan error) error {
	w := &logWatcher{path: path, changed: make(chan struct{}, 1), unread: files[1:], newest: files[len(files)-1]}
	current := files[0]
	defer func() { closeLogFiles(append(w.unread, current)) }()

	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watching.Go(func() { w.run(ctx) })

	var exitErr error
	for hasExited := false; ctx.Err() == nil; {
		isComplete := w.hasUnread()                                                  // Docker finishes a file before it creates the next
		if info, err := current.Stat(); err == nil && info.Size() < current.offset { // it was truncated
			current.offset = 0
		}
		if err := r.read(current, math.MaxInt64); err != nil {
			return err
		}

		if isComplete {
			current.Close()
			if current = w.takeOldest(); current.followsGap {
				r.streams.noteGap()
			}
			continue
		}
		if hasExited {
			return exitErr
		}

		select {
		case <-ctx.Done():
		case <-w.changed:
		case exitErr = <-exited:
			hasExited = true
			w.look()
		}
	}
	return ctx.Err()
}

func (w *logWatcher) run(ctx context.Context) {
	for interval := logPollInterval; backoff.Sleep(ctx, interval); {
		interval = min(2*interval, quietLogPollInterval)
		if w.look() {
			interval = logPollInterval
		}
	}
}

// look reports whether the log has changed. It ignores errors, because a file is missing during a rotation, and
// after its container's removal.
func (w *logWatcher) look() bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	info, err := os.Stat(w.path.name)
	if err != nil {
		return false
	}

	isSame := os.SameFile(info, w.newest.info)
	if isSame && info.Size() == w.size {
		return false
	}

	w.size = info.Size()
	if !isSame {
		w.openNewFiles()
	}

	select {
	case w.changed <- struct{}{}:
	default:
	}
	return true
}

func (w *logWatcher) openNewFiles() {
	files, err := w.path.open()
	if err != nil {
		return
	}

	known := slices.IndexFunc(files, w.newest.isSame) + 1
	files[0].followsGap = known == 0 // orchd was held up for several rotations
	closeLogFiles(files[:known])
	if known == len(files) {
		return
	}

	w.unread = append(w.unread, files[known:]...)
	w.newest = files[len(files)-1]

	if excess := len(w.unread) - maxUnreadLogFiles; excess > 0 {
		closeLogFiles(w.unread[:excess])
		w.unread = w.unread[excess:]
		w.unread[0].followsGap = true
	}
}

func (w *logWatcher) hasUnread() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.unread) > 0
}

func (w *logWatcher) takeOldest() *logFile {
	w.mu.Lock()
	defer w.mu.Unlock()

	oldest := w.unread[0]
	w.unread = w.unread[1:]
	return oldest
}

const (
	// minLogFileTime is less than Docker needs to fill a file.
	minLogFileTime = 20 * time.Millisecond
	// maxLogReaderWait is how long a reader may hold up Docker's stream, in waits of at least minLogFileTime.
	maxLogReaderWait = time.Second
)

var errLogReaderBehind = errors.New("the reader has fallen behind, and Docker may have skipped a file")

// endingWhenBehind wraps the emit of a stream that Docker's API follows. Once the reader has held that up, a pause
// between two new lines may be a skipped file. The caller then resumes, which finds the file or shows that it is gone.
func endingWhenBehind(emit func(logLine) error) func(logLine) error {
	requested := time.Now().UnixNano() // Docker opens the files of older lines at once
	var previous int64
	var waited time.Duration

	return func(l logLine) error {
		followsPause := time.Duration(l.at-previous) >= minLogFileTime
		if waited >= maxLogReaderWait && followsPause && l.at > requested {
			return errLogReaderBehind
		}
		previous = l.at

		began := time.Now()
		err := emit(l)
		if wait := time.Since(began); wait >= minLogFileTime {
			waited += wait
		}
		return err
	}
}
