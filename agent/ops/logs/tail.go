package logs

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/runner/engine"
	"orch/fsm"
)

// maxTailBytes limits the last lines that a search holds in memory.
const maxTailBytes = 64 << 20

// tailBuffer holds the last lines of each replica, and all notices.
type tailBuffer struct {
	notices []api.LogEntry
	lines   map[string][]api.LogEntry // by source, oldest first
	size    int
}

// add appends entries that are newer than those so far, and keeps the last n of each replica.
func (b *tailBuffer) add(entries iter.Seq[api.LogEntry], n int) error {
	const entrySize = 200 // without its line
	if b.lines == nil {
		b.lines = map[string][]api.LogEntry{}
	}

	for e := range entries {
		if e.Notice != "" {
			b.notices = append(b.notices, e)
			continue
		}

		key := e.Source()
		lines := append(b.lines[key], e)
		b.size += entrySize + len(e.Line)
		if len(lines) > n {
			b.size -= entrySize + len(lines[0].Line)
			lines[0], lines = api.LogEntry{}, lines[1:]
		}
		b.lines[key] = lines

		if b.size > maxTailBytes {
			return fmt.Errorf("%w: the last lines of these containers exceed %d MiB: ask for fewer, or for all lines with 'orchctl logs -n 0'", api.ErrTooLarge, maxTailBytes>>20)
		}
	}

	return nil
}

// sorted returns the notices, and then the lines by time.
func (b *tailBuffer) sorted() iter.Seq[api.LogEntry] {
	var all []api.LogEntry
	for _, key := range slices.Sorted(maps.Keys(b.lines)) {
		all = append(all, b.lines[key]...)
	}
	slices.SortStableFunc(all, func(a, b api.LogEntry) int { return a.At.Compare(b.At) })
	return slices.Values(append(b.notices, all...))
}

// lastEntries returns the last lines of each replica on this node. It reads the newest sources first, and
// no more than it needs.
func (f *follower) lastEntries(ctx context.Context, sources []source, began time.Time) (iter.Seq[api.LogEntry], error) {
	all := tailBuffer{lines: map[string][]api.LogEntry{}}
	for _, src := range slices.Backward(sources) {
		key := src.Service.Name + "/" + src.Replica
		missing, o := f.Tail-len(all.lines[key]), engine.Output{Since: f.Since}
		if missing == 0 {
			f.update(src, func(p *progress) { p.advance(began) })
			continue
		}

		if f.Grep == "" && f.Until.IsZero() {
			o.Lines = missing
		}

		older := tailBuffer{size: all.size}
		if err := older.add(f.read(ctx, src, o), missing); err != nil {
			return nil, err
		}

		all.notices = append(all.notices, older.notices...)
		all.lines[key] = append(older.lines[key], all.lines[key]...)
		all.size = older.size
	}

	return all.sorted(), nil
}

// lastOfCluster cuts the merged lines of all nodes, on several of which a replica may have run. A
// replica that no longer exists, such as the stand-in of a deploy, adds only to the time that the
// current ones cover.
func (s selection) lastOfCluster(v *fsm.State, entries iter.Seq[api.LogEntry]) (iter.Seq[api.LogEntry], error) {
	var b tailBuffer
	if err := b.add(entries, s.Tail); err != nil {
		return nil, err
	}

	current, covered := map[string]bool{}, map[string]time.Time{} // by source, and by service
	for _, r := range s.currentReplicas(v) {
		key, from := r.service.Name+"/"+r.replica, time.Time{}
		current[key] = true
		if len(b.lines[key]) == s.Tail {
			from = b.lines[key][0].At
		}
		if earliest, ok := covered[r.service.Name]; r.replica != "before" && (!ok || from.Before(earliest)) {
			covered[r.service.Name] = from
		}
	}

	for key, lines := range b.lines {
		if !current[key] && !slices.Contains(s.Sources, key) {
			b.lines[key] = slices.DeleteFunc(lines, func(e api.LogEntry) bool { return e.At.Before(covered[e.Service]) })
		}
	}

	return b.sorted(), nil
}
