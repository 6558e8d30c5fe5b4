package logs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"slices"
	"strconv"
	"time"

	"orch/agent/api"
	"orch/agent/ops/logs/archive"
	"orch/agent/runner/engine"
	"orch/fsm"
)

// source is a container on this node, a file of the archive, or output that the runner has saved.
type source struct {
	archive.File // only Container and First are set unless it is kept
	kind         sourceKind
	engineID     string // the whole ID of a live container
}

type sourceKind int

const (
	keptFile sourceKind = iota
	savedOutput
	liveContainer
)

// nodeSearch is a search of this node's output.
type nodeSearch struct {
	*History
	selection
	grep *pattern
	mask *fsm.SecretMask // nil unless grep must not see secrets
}

// matches reports whether grep, which is the goroutine's clone, selects a line of a service.
func (s nodeSearch) matches(grep *pattern, service string, line []byte) bool {
	if s.mask != nil {
		line = []byte(s.mask.Hide(service, string(line)))
	}
	return grep.matches(line)
}

func (s nodeSearch) selects(c archive.Container) bool {
	return s.selectsReplica(s.cfg.View(), c.Service.Name, c.Service.Project, c.Replica)
}

// keptSources returns the selected files of the archive.
func (s nodeSearch) keptSources() (list []source, errs error) {
	v := s.cfg.View()
	for _, sv := range s.Archive.Services() {
		if names, selected := s.matchingSources(v, sv.Name, sv.Project); selected {
			files, err := s.Archive.Files(sv)
			errs = errors.Join(errs, err)
			for _, f := range files {
				if includes(names, f.Replica) {
					list = append(list, source{File: f, kind: keptFile})
				}
			}
		}
	}
	return list, errs
}

// liveSources returns the selected containers that have started.
func (s nodeSearch) liveSources(ctx context.Context) (list []source, err error) {
	containers, err := s.cfg.Containers(ctx)
	for _, c := range containers {
		if described, ok := describeContainer(s.cfg.View(), c); ok && c.State != "created" && s.selects(described) {
			list = append(list, source{archive.File{Container: described, First: c.Created}, liveContainer, c.ID})
		}
	}
	return list, err
}

// allSources returns each selected container once, oldest first. It looks at the engine before the
// archive, so that it finds a container which is removed in between.
func (s nodeSearch) allSources(ctx context.Context) ([]source, error) {
	if s.Requests {
		return s.keptSources()
	}

	live, liveErr := s.liveSources(ctx)
	waitErr := s.Archive.Wait(ctx, s.selects)
	list, keptErr := s.keptSources()
	found := map[string]bool{} // IDs, and replicas
	for _, src := range slices.Concat(list, live) {
		if src.kind == liveContainer && !found[src.ID] {
			list = append(list, src)
		}
		found[src.ID], found[src.Service.Name+"/"+src.Replica] = true, true
	}

	// The output of a finished container stays readable for as long as the state lists it.
	for _, r := range s.currentReplicas(s.cfg.View()) {
		if name := r.service.Name + "/" + r.replica; r.exited && r.node == s.cfg.Self && !found[name] {
			c := archive.Container{Service: archive.Service{Name: r.service.Name}, ID: name, Replica: r.replica}
			list = append(list, source{File: archive.File{Container: c}, kind: savedOutput})
		}
	}

	// A live container comes last even if it was created earlier, as a spare.
	slices.SortStableFunc(list, func(a, b source) int { return cmp.Or(int(a.kind-b.kind), a.First.Compare(b.First)) })
	return list, errors.Join(liveErr, waitErr, keptErr)
}

// mayHaveLinesInRange is exact for a kept file with stamps.
func (s nodeSearch) mayHaveLinesInRange(src source) bool {
	return (s.Until.IsZero() || src.First.Before(s.Until)) && (src.kind != keptFile || !src.Last.Before(s.Since))
}

var errReaderDone = errors.New("the reader wants no more lines")

// entries returns the matching lines of a source, with o.Since in place of the search's. A failure is a
// notice after the lines.
func (s nodeSearch) entries(ctx context.Context, src source, o engine.Output) iter.Seq[api.LogEntry] {
	return func(yield func(api.LogEntry) bool) {
		e := api.LogEntry{Service: src.Service.Name, Node: s.cfg.Self, Revision: src.Revision, Before: src.Replica == "before"}
		if e.Number, _ = strconv.Atoi(src.Replica); e.Number == 0 && !e.Before {
			e.Job = src.Replica
		}

		since, until := archive.Stamp(o.Since), archive.Stamp(s.Until)
		hasUntil := !s.Until.IsZero()
		isOutsidePeriod := func(stamp []byte) bool {
			return bytes.Compare(stamp, since) < 0 || (hasUntil && bytes.Compare(stamp, until) >= 0)
		}

		grep := s.grep.clone()
		var first time.Time
		var size int
		var done bool
		lines := &archive.Splitter{Timed: s.cfg.Timed, Each: func(stamp, text []byte) error {
			if done {
				return errReaderDone
			}
			if size == 0 {
				first = archive.StampTime(stamp)
			}

			size += archive.StoredSize(text)
			timed := len(stamp) > 0
			if (timed && isOutsidePeriod(stamp)) || !s.matches(grep, e.Service, text) {
				return nil
			}

			e.At = cmp.Or(archive.StampTime(stamp), src.First)
			e.Untimed = !timed
			e.Line = string(text)
			if done = !yield(e); done {
				return errReaderDone
			}
			return nil
		}}

		o.Lost = func(after, before time.Time) {
			done = done || !yield(lossNotice(e, after, before))
		}

		err := s.copySource(ctx, src, o, lines, func() bool { return size > 0 })
		if !done {
			err = cmp.Or(lines.Flush(), err)
		}
		switch {
		case done || ctx.Err() != nil:
		case src.kind == keptFile && errors.Is(err, fs.ErrNotExist):
			yield(expiryNotice(e.Service, src.Last))
		case err != nil:
			if !o.Follow || !s.cfg.Timed { // otherwise the next look resumes, from the engine or a file
				text := fmt.Sprintf("%s on %s: %v", e.Source(), e.Node, err)
				yield(api.LogEntry{Service: e.Service, Node: e.Node, Notice: api.LogIncomplete, Line: text})
			}
		case src.kind == liveContainer && !o.Follow && size >= archive.RotatedLog && first.After(o.Since.Add(time.Second)):
			notice := expiryNotice(e.Service, first)
			notice.Number, notice.Node = e.Number, e.Node // for a search that resumes
			yield(notice)
		}
	}
}

// copySource writes the output of a source to w. o is a hint, which only the engine takes.
func (s nodeSearch) copySource(ctx context.Context, src source, o engine.Output, w io.Writer, hasWritten func() bool) error {
	o.Times = true
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case src.kind == keptFile:
		if o.Resumes && src.First.After(o.Since) { // it lacks the last line that was read
			o.Lost(o.Since, src.First)
		}
		return s.Archive.Read(src.File, w)
	case src.kind == savedOutput:
		number, _ := strconv.Atoi(src.Replica)
		return s.cfg.Saved(ctx, src.Service.Name, number, engine.Output{Times: true}, w)
	}

	err := s.cfg.Engine.Logs(ctx, src.engineID, o, w)
	if err == nil || hasWritten() || o.Follow {
		return err
	}

	// The container may just have been removed.
	if waitErr := s.Archive.Wait(ctx, func(c archive.Container) bool { return c.ID == src.ID }); waitErr != nil {
		return waitErr
	}

	files, _ := s.Archive.Files(src.Service) // the engine's error says enough
	files = slices.DeleteFunc(files, func(f archive.File) bool { return f.ID != src.ID })
	if len(files) == 0 && !errors.Is(err, engine.ErrNotFound) {
		return err
	}

	for _, f := range files {
		if err := s.Archive.Read(f, w); err != nil {
			return err
		}
	}

	return nil
}

func expiryNotice(service string, until time.Time) api.LogEntry {
	return api.LogEntry{At: until, Service: service, Notice: api.LogExpired}
}

// lossNotice says that lines from the source of an entry are missing between two times.
func lossNotice(of api.LogEntry, after, before time.Time) api.LogEntry {
	const layout = time.DateTime + ".000 MST"
	text := fmt.Sprintf("lost the lines of %s from %s to %s: Docker rotated its log before they were read",
		of.Source(), after.UTC().Format(layout), before.UTC().Format(layout))
	return api.LogEntry{At: before, Service: of.Service, Node: of.Node, Notice: api.LogIncomplete, Line: text}
}
