package audit

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/lib/merge"
	"orch/fsm"
)

// How long a node may stay silent before its first entry, and afterwards, when it may be reading all its files.
const (
	silenceLimit     = 10 * time.Second
	deadSilenceLimit = time.Second
	readingLimit     = 2 * time.Minute
)

// openingNotice is a node's first entry, which only shows that it responds.
const openingNotice api.LogNotice = "opening"

type source = merge.Source[api.AuditEntry]

// Search implements server.Auditor.
func (l *Log) Search(ctx context.Context, q api.AuditQuery, emit func(api.AuditEntry) error) error {
	var requests sync.WaitGroup
	defer requests.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	sources, err := l.localSources(q)
	if err != nil {
		return err
	}

	for _, node := range l.cfg.View().Nodes {
		if node.ID == l.cfg.Node || node.Status == fsm.NodeLeft {
			continue
		}

		entries := make(chan api.AuditEntry)
		requests.Go(func() { l.searchPeer(ctx, node, q, entries) })

		sources = append(sources, source{Items: func(yield func(api.AuditEntry) bool) {
			for e := range entries {
				if !yield(e) {
					return
				}
			}
		}})
	}

	return emitMerged(ctx, sources, q.Tail, emit)
}

// searchPeer sends a node's entries, then a notice if it has failed, and closes the channel.
func (l *Log) searchPeer(ctx context.Context, node fsm.Node, q api.AuditQuery, entries chan<- api.AuditEntry) {
	defer close(entries)
	send := func(e api.AuditEntry) error {
		select {
		case entries <- e:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	limit := silenceLimit
	if node.Status == fsm.NodeDead {
		limit = deadSilenceLimit
	}

	request, cancel := context.WithCancel(ctx)
	defer cancel()

	silence := time.AfterFunc(limit, cancel)
	defer silence.Stop()

	c, err := l.cfg.Client(node.ID)
	if err == nil {
		err = c.NodeAudit(request, q, func(e api.AuditEntry) error {
			silence.Stop() // a slow reader is not this node's fault
			defer silence.Reset(readingLimit)
			if e.Notice == openingNotice {
				return nil
			}
			return send(e)
		})
	}

	timedOut := err != nil && request.Err() != nil
	switch {
	case errors.Is(err, api.ErrUnreachable) || timedOut:
		send(notice(node.ID, api.LogIncomplete, "it did not respond: see 'orchctl node ls'"))
	case err != nil:
		send(notice(node.ID, api.LogIncomplete, "%v", err))
	}
}

// SearchNode implements server.Auditor.
func (l *Log) SearchNode(ctx context.Context, q api.AuditQuery, emit func(api.AuditEntry) error) error {
	sources, err := l.localSources(q)
	if err == nil {
		err = emit(api.AuditEntry{Node: l.cfg.Node, Notice: openingNotice})
	}
	if err != nil {
		return err
	}
	return emitMerged(ctx, sources, q.Tail, emit)
}

// localSources returns the log as it is now, so that an action that ends during a search appears once.
func (l *Log) localSources(q api.AuditQuery) (sources []source, err error) {
	pattern, err := regexp.Compile(q.Grep)
	if err != nil {
		return nil, err
	}

	selected := func(entries []api.AuditEntry) iter.Seq[api.AuditEntry] {
		entries = slices.DeleteFunc(entries, func(e api.AuditEntry) bool { return !matches(e, q, pattern) })
		slices.SortStableFunc(entries, func(a, b api.AuditEntry) int { return a.At.Compare(b.At) })
		return slices.Values(entries)
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	var notices []api.AuditEntry
	if l.unwritten > 0 {
		notices = append(notices, notice(l.cfg.Node, api.LogWarning, "entries that could not be written since orchd started: %d; see its log", l.unwritten))
	}

	for _, class := range slices.Sorted(maps.Keys(l.files)) {
		showsNotices := l.showsNotices(q, class)
		if until := l.expiredUntil(class); until.After(q.Since) && showsNotices {
			notices = append(notices, notice(l.cfg.Node, api.LogExpired, "entries up to %s have expired (%s)", until.UTC().Format(time.RFC3339), class))
		}

		for _, f := range l.files[class] {
			tooOld := f.start.Add(fileSpan).Before(q.Since)
			tooNew := !q.Until.IsZero() && !f.start.Before(q.Until)
			if f.size == 0 || tooOld || tooNew {
				continue
			}

			sources = append(sources, source{Start: f.start, Items: func(yield func(api.AuditEntry) bool) {
				data, err := os.ReadFile(f.path)
				if err != nil && !showsNotices {
					return
				} else if errors.Is(err, os.ErrNotExist) {
					yield(notice(l.cfg.Node, api.LogExpired, "the entries from %s on were removed (%s)", f.start.Format(time.RFC3339), class))
				} else if err != nil {
					yield(notice(l.cfg.Node, api.LogIncomplete, "%v", err))
				} else {
					selected(parseEntries(data[:min(int64(len(data)), f.size)]))(yield)
				}
			}})
		}
	}

	return append(sources, source{Items: slices.Values(notices)}, source{Items: selected(slices.Collect(maps.Values(l.running)))}), nil
}

func matches(e api.AuditEntry, q api.AuditQuery, pattern *regexp.Regexp) bool {
	if q.Scope != nil {
		firstIndex, inScope := q.Scope[e.Project]
		if !inScope || e.Index < firstIndex {
			return false
		}
	}
	inPeriod := !e.At.Before(q.Since) && (q.Until.IsZero() || e.At.Before(q.Until))
	inProject := q.Project == "" || e.Project == q.Project
	byUser := q.User == "" || e.User == q.User || strings.HasPrefix(e.User, q.User+" on ")
	if !inPeriod || !inProject || !byUser {
		return false
	}
	if q.Grep == "" {
		return true
	}
	fields := []string{e.User, e.From, e.Node, e.Project, e.Action, e.Subject, e.Detail, e.Outcome()}
	return pattern.MatchString(strings.Join(fields, " "))
}

// emitMerged emits all notices and, if tail is not 0, only that many of the newest entries.
func emitMerged(ctx context.Context, sources []source, tail int, emit func(api.AuditEntry) error) error {
	var last []api.AuditEntry
	for e := range merge.ByTime(sources, func(e api.AuditEntry) time.Time { return e.At }) {
		if ctx.Err() != nil {
			break
		}
		if tail > 0 && e.Notice == "" {
			last = append(last[max(0, len(last)+1-tail):], e)
		} else if err := emit(e); err != nil {
			return err
		}
	}
	for _, e := range last {
		if err := emit(e); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func notice(node string, kind api.LogNotice, format string, args ...any) api.AuditEntry {
	return sanitize(api.AuditEntry{Node: node, Notice: kind, Detail: fmt.Sprintf(format, args...)})
}
