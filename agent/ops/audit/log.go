// Package audit keeps a node's record of what users did, and searches the records of all nodes.
//
// Entries are lines of JSON in files called CLASS-TIME.jsonl. No entry began before its file's time,
// or a day after it. Each class has its own share of the size limit, and each scoped user has their
// own classes. An action that is still running has a file of its own, which the next start turns into an
// interrupted entry. A failed write never fails the action.
package audit

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"orch/agent/api"
	"orch/fsm"
)

// Defaults and limits of a Config.
const (
	DefaultKeep    = 90 * 24 * time.Hour
	DefaultMaxSize = 128 << 20
	MinSize        = 1 << 20
)

const (
	fileSpan     = 24 * time.Hour
	maxFileSize  = 1 << 20 // a search sorts a file in memory
	maxFieldSize = 200     // bytes
	timeLayout   = "20060102T150405.000000000Z"
)

// Config is what a Log needs.
type Config struct {
	Node, Dir string
	Keep      time.Duration // 0 means DefaultKeep
	MaxSize   int64         // bytes; 0 means DefaultMaxSize
	View      func() *fsm.State
	Client    func(node string) (*api.Client, error)
	Logger    *slog.Logger
}

// Log is the audit log of one node.
type Log struct {
	cfg Config

	mu        sync.Mutex
	files     map[string][]file // by class, oldest first
	running   map[string]api.AuditEntry
	unwritten int // entries
	closed    bool
}

type file struct {
	path  string
	start time.Time
	size  int64
}

// Open reads the directory, and records the actions that the previous process did not finish.
func Open(cfg Config) *Log {
	cfg.Keep, cfg.MaxSize = cmp.Or(cfg.Keep, DefaultKeep), cmp.Or(cfg.MaxSize, DefaultMaxSize)
	l := &Log{cfg: cfg, files: map[string][]file{}, running: map[string]api.AuditEntry{}}
	names, err := os.ReadDir(cfg.Dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		cfg.Logger.Error("failed to read the audit log", "reason", err)
	}

	for _, name := range names { // sorted, and so by time
		class := name.Name()[:max(0, strings.LastIndex(name.Name(), "-"))]
		start, timeErr := time.Parse(timeLayout+".jsonl", strings.TrimPrefix(name.Name(), class+"-"))
		if info, err := name.Info(); err == nil && timeErr == nil && isClass(class) {
			l.files[class] = append(l.files[class], file{filepath.Join(cfg.Dir, name.Name()), start, info.Size()})
		} else if isClass(class) && l.files[class] == nil { // it may only have its marker
			l.files[class] = []file{}
		}
	}

	for _, name := range names {
		if strings.HasPrefix(name.Name(), "running-") {
			path := filepath.Join(cfg.Dir, name.Name())
			data, _ := os.ReadFile(path) // without its content there is nothing to record
			if versions := parseEntries(data); len(versions) > 0 {
				e := versions[len(versions)-1]
				e.Result = api.AuditInterrupted
				l.Record(e)
			} else {
				os.Remove(path)
			}
		}
	}

	return l
}

// Run removes expired files until ctx is done.
func (l *Log) Run(ctx context.Context) error {
	for tick := time.Tick(time.Hour); ; {
		l.mu.Lock()
		l.pruneAll()
		l.mu.Unlock()
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
	}
}

// Close ends all writing, so that another process can have the directory.
func (l *Log) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
}

// Record implements server.Auditor.
func (l *Log) Record(e api.AuditEntry) {
	e.Node, e.At = l.cfg.Node, e.At.UTC()
	if path := l.write(sanitize(e)); path != "" && isAction(e) {
		// Outside the lock, so that a refusal never waits for the disk.
		if f, err := os.Open(path); err == nil {
			f.Sync()
			f.Close()
		}
	}
}

// write returns the file that a finished entry was appended to.
func (l *Log) write(e api.AuditEntry) string {
	line, _ := json.Marshal(e) // strings, numbers and a current time always encode
	runningPath := filepath.Join(l.cfg.Dir, "running-"+filepath.Base(e.ID))

	l.mu.Lock()
	defer l.mu.Unlock()

	if l.closed {
		return ""
	}
	if e.Result == api.AuditRunning {
		l.running[e.ID] = e
		appendLine(runningPath, line) // if the disk is still full at its end, that is reported
		return ""
	}

	delete(l.running, e.ID)
	f := l.fileFor(l.classOf(e), e.At)
	size, err := appendLine(f.path, line)
	path := f.path

	f.size = max(f.size, size)
	l.pruneAll()
	if err != nil {
		l.unwritten++
		if isAction(e) || l.unwritten == 1 { // a flood of refusals must not reach the journal
			l.cfg.Logger.Error("failed to write to the audit log", "reason", err, "entry", string(line))
		}
		path = ""
	}
	if err == nil || !isAction(e) { // otherwise the next start can still record that it began
		os.Remove(runningPath)
	}

	return path
}

// fileFor returns the newest file that may have an entry of that time, or adds one.
func (l *Log) fileFor(class string, at time.Time) *file {
	files := l.files[class]
	i := len(files)
	for i > 0 && files[i-1].start.After(at) {
		i--
	}
	// With at least eight files in a share, pruning removes only a small part of it.
	full := min(maxFileSize, l.cfg.MaxSize/64, l.shares()[class]/8)
	if i > 0 {
		newest := &files[i-1]
		hasRoom := at.Sub(newest.start) < fileSpan && newest.size < full
		if hasRoom || at.Equal(newest.start) {
			return newest
		}
	}
	l.files[class] = slices.Insert(files, i, file{path: filepath.Join(l.cfg.Dir, class+"-"+at.Format(timeLayout)+".jsonl"), start: at})
	return &l.files[class][i]
}

// pruneAll prunes every class, because a grant makes the shares of the others smaller. It forgets a scoped
// user's class once even its marker is too old.
func (l *Log) pruneAll() {
	shares := l.shares()
	for class := range l.files {
		l.prune(class, shares[class])
		if classShares[class] == 0 && len(l.files[class]) == 0 && time.Since(l.expiredUntil(class)) > l.cfg.Keep {
			delete(l.files, class)
			os.Remove(filepath.Join(l.cfg.Dir, class+"-expired"))
		}
	}
}

// prune removes the files of a class that are too old or beyond its share. The modification time of
// the file CLASS-expired says up to when entries are missing.
func (l *Log) prune(class string, share int64) {
	excess := totalSize(l.files[class]) - share
	for len(l.files[class]) > 0 && (excess > 0 || time.Since(l.files[class][0].start)-fileSpan > l.cfg.Keep) {
		oldest := l.files[class][0]
		l.files[class], excess = l.files[class][1:], excess-oldest.size
		info, err := os.Stat(oldest.path)
		if err != nil {
			continue
		}
		until := slices.MinFunc([]time.Time{info.ModTime(), oldest.start.Add(fileSpan)}, time.Time.Compare)
		if err := os.Remove(oldest.path); err != nil {
			l.cfg.Logger.Error("failed to remove an old audit file", "reason", err)
		} else if until.After(l.expiredUntil(class)) {
			marker := filepath.Join(l.cfg.Dir, class+"-expired")
			os.WriteFile(marker, nil, 0o600) // a failure only costs the notice
			os.Chtimes(marker, until, until)
		}
	}
}

func (l *Log) expiredUntil(class string) (until time.Time) {
	if info, err := os.Stat(filepath.Join(l.cfg.Dir, class+"-expired")); err == nil {
		until = info.ModTime()
	}
	return until
}

// appendLine first ends a line that a crash or a full disk has torn. It returns the file's new size.
func appendLine(path string, line []byte) (size int64, err error) {
	os.Mkdir(filepath.Dir(path), 0o700) // if it is missing, the next call fails
	f, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	last := []byte{'\n'}
	if info, err := f.Stat(); err == nil && info.Size() > 0 {
		size = info.Size()
		f.ReadAt(last, size-1)
	}
	if last[0] != '\n' {
		line = append([]byte{'\n'}, line...)
	}
	n, err := f.Write(append(line, '\n'))
	return size + int64(n), errors.Join(err, f.Close())
}

// parseEntries skips the lines that are no entries.
func parseEntries(data []byte) (entries []api.AuditEntry) {
	for line := range bytes.Lines(data) {
		var e api.AuditEntry
		if json.Unmarshal(line, &e) == nil && !e.At.IsZero() && e.Notice == "" {
			entries = append(entries, sanitize(e))
		}
	}
	return entries
}

// sanitize bounds the texts of an entry, and replaces what a terminal would not print as it is.
func sanitize(e api.AuditEntry) api.AuditEntry {
	for _, text := range []*string{&e.ID, &e.Node, &e.User, &e.From, &e.Project, &e.Action, &e.Subject, &e.Detail, &e.Route, (*string)(&e.Result), &e.Code} {
		if len(*text) > maxFieldSize {
			*text = (*text)[:maxFieldSize-3] + "..."
		}
		*text = strings.Map(func(r rune) rune {
			if !unicode.IsPrint(r) || r == unicode.ReplacementChar {
				return '?'
			}
			return r
		}, *text)
	}
	return e
}

// RecordRejection records a connection whose certificate was not accepted. The name in it proves nothing,
// so it appears only in the reason.
func (l *Log) RecordRejection(host string, reason error) {
	l.Record(api.AuditEntry{ID: rand.Text(), At: time.Now(), From: host, Action: "connect", Detail: reason.Error(), Result: api.AuditRefused, Code: "untrusted"})
}
