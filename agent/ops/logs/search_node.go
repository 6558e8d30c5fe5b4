package logs

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/lib/merge"
	"orch/agent/runner/engine"
	"orch/fsm"
)

// sourcesNotice is the first entry that a node sends to another. Its line lists the sources of the search
// for which the node has kept output.
const sourcesNotice api.LogNotice = "sources"

// followInterval is how often a search that follows looks for new containers and nodes.
const followInterval = 500 * time.Millisecond

// SearchNodeLogs implements server.LogSearcher. It leaves the text of an expiry notice to SearchLogs.
func (h *History) SearchNodeLogs(ctx context.Context, q api.LogSearch, projects []string, emit func(api.LogEntry) error) (err error) {
	defer func() {
		if ctx.Err() != nil { // only a caller that is still connected sees this
			err = fmt.Errorf("%w: orchd on %s is stopping", api.ErrUnreachable, h.cfg.Self)
		}
	}()

	if q.Requests {
		h.cfg.Requests.flush()
		h = h.cfg.Requests.files
	}

	s, began := nodeSearch{History: h, selection: selection{q, projects}, grep: newPattern(q.Grep)}, time.Now()
	if q.Masked && q.Grep != "" && !q.Requests {
		s.mask = fsm.NewSecretMask(h.cfg.View, h.cfg.Unseal)
	}

	for _, notice := range s.openingNotices() {
		if err := emit(notice); err != nil {
			return err
		}
	}

	sources, err := s.allSources(ctx)
	if err != nil {
		if err := emit(s.failureNotice(err)); err != nil {
			return err
		}
	}

	f := &follower{nodeSearch: s, containers: map[string]*progress{}}
	sources = slices.DeleteFunc(sources, func(src source) bool { return f.skipsInHistory(src) || !s.mayHaveLinesInRange(src) })

	history := f.mergedEntries(ctx, sources)
	if q.Tail > 0 {
		if history, err = f.lastEntries(ctx, sources, began); err != nil {
			return err
		}
	}

	for e := range history {
		if err := emit(e); err != nil {
			return err
		}
	}

	if !q.Follow || ctx.Err() != nil {
		return ctx.Err()
	}
	if err := emit(api.LogEntry{At: began, Notice: api.LogFollowing}); err != nil {
		return err
	}

	return f.follow(ctx, emit)
}

// openingNotices does not ask the engine, so that the other node soon knows that this one responds.
func (s nodeSearch) openingNotices() []api.LogEntry {
	var known []string
	var expired []api.LogEntry
	v, pending := s.cfg.View(), s.Archive.Pending()
	for _, sv := range s.Archive.Services() {
		sources, selected := s.matchingSources(v, sv.Name, sv.Project)
		if selected && sv.MissingUntil.After(s.Since) {
			expired = append(expired, expiryNotice(sv.Name, sv.MissingUntil))
		}

		replicas := map[string]bool{"": true}
		if slices.ContainsFunc(sources, func(source string) bool { return strings.Contains(source, "/") }) {
			files, _ := s.Archive.Files(sv) // allSources reports the error
			for _, f := range files {
				replicas[f.Replica] = true
			}
			for _, c := range pending {
				replicas[c.Replica] = replicas[c.Replica] || c.Service.Name == sv.Name
			}
		}

		for _, source := range sources {
			if _, replica, _ := strings.Cut(source, "/"); replicas[replica] {
				known = append(known, source)
			}
		}
	}

	return append([]api.LogEntry{{Notice: sourcesNotice, Line: strings.Join(known, " ")}}, expired...)
}

func (s nodeSearch) failureNotice(err error) api.LogEntry {
	return api.LogEntry{Node: s.cfg.Self, Notice: api.LogIncomplete, Line: fmt.Sprintf("node %s: %v", s.cfg.Self, err)}
}

func (f *follower) mergedEntries(ctx context.Context, sources []source) iter.Seq[api.LogEntry] {
	var list []merge.Source[api.LogEntry]
	for _, src := range sources {
		list = append(list, merge.Source[api.LogEntry]{Start: src.First, Items: f.read(ctx, src, engine.Output{Since: f.Since})})
	}
	return merge.ByTime(list, entryTime)
}

func entryTime(e api.LogEntry) time.Time { return e.At }
