package stats

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/lib/backoff"
	"orch/agent/lib/disk"
)

const (
	hour = 3600
	day  = 24 * hour
	// saveInterval is how often finished minutes are written, and the files of removed services deleted.
	saveInterval = 5 * time.Second
	// pruneInterval is how often the limits of age and size are applied, in seconds.
	pruneInterval = 600
	// nodeDir cannot be the directory of a service, which is NAME.ADDED.
	nodeDir = "node"
	// A directory has one file for each day in UTC, with one of these suffixes.
	minutesSuffix = ".minutes"
	hoursSuffix   = ".hours"
)

// Files keeps the figures of a Recorder across restarts.
type Files struct {
	Recorder *Recorder
	Dir      string
	MaxSize  int64 // of all files, in bytes
	// Services returns when each service was added, which tells it from an earlier one of its name.
	// current is false while the node's state or clock may be out of date; nothing is deleted then.
	Services func() (added map[string]int64, current bool)
	Logger   *slog.Logger

	failing bool
}

// Report returns this node's figures, from memory and from the files.
func (f *Files) Report(q Query) Report { return f.Recorder.report(q, f) }

// Run saves each minute when it has ended, and the unfinished one when ctx is done.
func (f *Files) Run(ctx context.Context) error {
	defer f.save(allMinutes)
	for pruned := int64(0); backoff.Sleep(ctx, saveInterval); {
		f.save(finishedMinutes)
		added, current := f.Services()
		if !current {
			continue
		}
		f.deleteRemoved(added)
		if now := f.Recorder.now() / 1000; now-pruned >= pruneInterval {
			pruned = now
			f.prune(now)
		}
	}
	return nil
}

// dirOf returns the name of the directory of a service, or with "" of the node.
func dirOf(service string, added map[string]int64) (dir string, exists bool) {
	if service == "" {
		return nodeDir, true
	}
	at, exists := added[service]
	return service + "." + strconv.FormatInt(at, 10), exists
}

func (f *Files) dayPath(dir string, second int64) string {
	return filepath.Join(f.Dir, dir, time.Unix(second, 0).UTC().Format(time.DateOnly))
}

// save does not try a minute again. Memory still has it for a day.
func (f *Files) save(scope saveScope) {
	added, _ := f.Services()
	unsaved := f.Recorder.takeUnsaved(scope)
	var failure error
	for service, samples := range unsaved {
		if dir, exists := dirOf(service, added); exists {
			for _, s := range samples {
				failure = cmp.Or(failure, appendToFile(f.dayPath(dir, s.at)+minutesSuffix, appendLine(nil, s)))
			}
		}
	}
	if failure != nil && !f.failing {
		f.Logger.Warn("cannot save statistics", "directory", f.Dir, "reason", failure)
	}
	if len(unsaved) > 0 { // having nothing to save is no recovery
		f.failing = failure != nil
	}
}

// appendToFile first ends a line that an earlier write has left unfinished.
func appendToFile(path string, line []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if info, err := file.Stat(); err == nil {
		last := []byte{0}
		if n, _ := file.ReadAt(last, info.Size()-1); n == 1 && last[0] != '\n' { // an empty file has no last byte
			line = append([]byte{'\n'}, line...)
		}
	}
	_, err = file.Write(line)
	return errors.Join(err, file.Close())
}

// read visits the samples that begin from one second up to another, and reports whether any were unreadable.
func (f *Files) read(service string, from, end int64, visit func(timedSample)) (damaged bool) {
	added, _ := f.Services()
	dir, exists := dirOf(service, added)
	for start := from / day * day; exists && from < end && start < end; start += day {
		damaged = !readDay(f.dayPath(dir, start), func(s timedSample) {
			if s.at >= from && s.at < end {
				visit(s)
			}
		}) || damaged
	}
	return damaged
}

// readDay reports whether the day's file is absent or intact. The file of minutes is removed only after
// that of hours is complete, so reading in this order misses nothing.
func readDay(path string, visit func(timedSample)) (intact bool) {
	content, err := os.ReadFile(path + minutesSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		content, err = os.ReadFile(path + hoursSuffix)
	}
	intact = err == nil || errors.Is(err, fs.ErrNotExist)
	for line := range bytes.Lines(content) {
		if s, ok := parseLine(bytes.TrimSuffix(line, []byte{'\n'})); ok {
			visit(s)
		} else {
			intact = false
		}
	}
	return intact
}

// deleteRemoved deletes the directories of services that no longer exist.
func (f *Files) deleteRemoved(added map[string]int64) {
	entries, _ := os.ReadDir(f.Dir) // save creates it, or reports why it cannot
	for _, e := range entries {
		name := e.Name()[:max(0, strings.LastIndexByte(e.Name(), '.'))]
		if dir, exists := dirOf(name, added); e.IsDir() && name != "" && (!exists || dir != e.Name()) {
			os.RemoveAll(filepath.Join(f.Dir, e.Name())) // the next pass tries again
		}
	}
}

// prune turns old minutes into hours, and keeps the newest days that are within the limits.
func (f *Files) prune(now int64) {
	minutes, _ := fs.Glob(os.DirFS(f.Dir), "*/*"+minutesSuffix) // the pattern is valid
	for _, name := range minutes {
		if start := startOfDay(name); now-(start+day) > int64(MinuteRange/time.Second)+hour {
			compact(filepath.Join(f.Dir, strings.TrimSuffix(name, minutesSuffix)), start)
		}
	}

	names, _ := fs.Glob(os.DirFS(f.Dir), "*/*")
	slices.SortFunc(names, func(a, b string) int { return cmp.Compare(filepath.Base(b), filepath.Base(a)) })

	var size int64
	for _, name := range names {
		path := filepath.Join(f.Dir, name)
		if info, err := os.Stat(path); err == nil {
			size += (info.Size() + 4095) &^ 4095
		}
		if size > f.MaxSize || now-(startOfDay(name)+day) > int64(Retention/time.Second) {
			os.Remove(path) // the next pass tries again
		}
	}
}

// startOfDay returns a time long ago for any other file, such as one that an interrupted write has left.
func startOfDay(path string) int64 {
	date, _, _ := strings.Cut(filepath.Base(path), ".")
	start, _ := time.Parse(time.DateOnly, date)
	return start.Unix()
}

// compact replaces a day's minutes with hours. If that fails, the minutes stay.
func compact(path string, start int64) {
	var hours [day / hour]Sample
	readDay(path, func(s timedSample) {
		if s.at >= start && s.at < start+day {
			hours[(s.at-start)/hour].extend(s.Sample)
		}
	})
	var content []byte
	for i, s := range hours {
		if s.Seconds > 0 {
			content = appendLine(content, timedSample{start + int64(i)*hour, s})
		}
	}
	if len(content) > 0 && disk.WriteAtomically(path+hoursSuffix, content) == nil {
		os.Remove(path + minutesSuffix) // the next pass tries again
	}
}
