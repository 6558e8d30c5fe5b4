package logs

import (
	"context"
	"iter"
	"slices"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/runner/engine"
)

// follower reads the sources of a search, and remembers how far, so that following neither repeats nor
// skips a line.
type follower struct {
	nodeSearch

	mu         sync.Mutex
	containers map[string]*progress // by ID
}

// progress is how much of a container's output has been read.
type progress struct {
	next    time.Time // earlier lines have been read
	parts   []int     // the kept files that have been read
	hasRead bool      // next follows a line of the container
	reading bool      // the engine's stream is open
	// Output without stamps cannot be resumed. It is read in one go, from this many lines before its end.
	tail     int
	followed bool
}

func (f *follower) update(src source, change func(*progress)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.containers[src.ID]
	if p == nil {
		p = &progress{next: f.Since}
		f.containers[src.ID] = p
	}
	change(p)
}

func (p *progress) advance(to time.Time) {
	if to.After(p.next) {
		p.next = to
	}
}

// skipsInHistory notes a source that exists when the search begins, and reports whether only follow reads it.
func (f *follower) skipsInHistory(src source) bool {
	if !f.Follow {
		return false
	}
	f.update(src, func(p *progress) {
		if src.kind == keptFile {
			p.parts = append(p.parts, src.Part)
		} else if !f.cfg.Timed {
			p.tail = f.Tail
		}
	})
	return src.kind == liveContainer && !f.cfg.Timed
}

// read is entries, and records the progress.
func (f *follower) read(ctx context.Context, src source, o engine.Output) iter.Seq[api.LogEntry] {
	o.SkipUnfinished = f.Follow
	return func(yield func(api.LogEntry) bool) {
		for e := range f.entries(ctx, src, o) {
			if f.Follow && e.Notice == "" && !e.Untimed {
				f.update(src, func(p *progress) {
					p.advance(e.At.Add(1))
					p.hasRead = true
				})
			}
			if !yield(e) {
				return
			}
		}
	}
}

// follow emits new lines until ctx is done. It also reads new files of the archive, which have the output
// of a container that came and went between two looks.
func (f *follower) follow(ctx context.Context, emit func(api.LogEntry) error) error {
	var readers sync.WaitGroup
	defer readers.Wait()

	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	send := serialize(emit, stop)
	copyEntries := func(src source, o engine.Output) {
		for e := range f.read(ctx, src, o) {
			if !send(e) {
				return
			}
		}
	}

	for tick, failing := time.Tick(followInterval), false; ; {
		live, err := f.liveSources(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			send(f.failureNotice(err))
		}

		failing = err != nil
		kept, _ := f.keptSources() // the history has reported the error
		for _, src := range slices.Concat(kept, live) {
			if o, due := f.begin(src); due && src.kind == keptFile {
				copyEntries(src, o)
			} else if due {
				readers.Go(func() {
					copyEntries(src, o)
					f.update(src, func(p *progress) { p.reading = false })
				})
			}
		}

		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick:
		}
	}
}

// begin reports whether a source is to be read now, and how.
func (f *follower) begin(src source) (o engine.Output, due bool) {
	f.update(src, func(p *progress) {
		o = engine.Output{Since: p.next, Lines: p.tail, Follow: src.kind == liveContainer}
		o.Resumes = p.hasRead && f.Grep == "" // the last match may be long before the last line that was read
		switch {
		case p.reading || p.followed:
		case src.kind == liveContainer:
			due = len(p.parts) == 0
			p.reading, p.followed = due, due && !f.cfg.Timed
		case !slices.Contains(p.parts, src.Part):
			o.Resumes = o.Resumes && len(p.parts) == 0 // a later part begins where the one before has ended
			p.parts, due = append(p.parts, src.Part), !src.Last.Before(p.next)
		}
	})
	return o, due
}

// serialize lets several goroutines call emit. The result reports whether that succeeded, and passes an
// error to stop.
func serialize(emit func(api.LogEntry) error, stop context.CancelCauseFunc) func(api.LogEntry) bool {
	var mu sync.Mutex
	return func(e api.LogEntry) bool {
		mu.Lock()
		defer mu.Unlock()
		err := emit(e)
		if err != nil {
			stop(err)
		}
		return err == nil
	}
}
