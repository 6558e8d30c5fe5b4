package logs

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/lib/merge"
	"orch/fsm"
)

// clusterSearch merges the streams of all nodes.
type clusterSearch struct {
	*History
	selection
	emit func(api.LogEntry) error

	streams map[string]*nodeStream // by node
	running sync.WaitGroup
	expired map[string]time.Time // by service
	printed map[string]printed
}

// printed is what a search has emitted of one service.
type printed struct {
	lines    int
	last     time.Time
	revision uint64 // the highest
}

// SearchLogs implements server.LogSearcher. With q.Follow it ends when what it follows has been removed.
func (h *History) SearchLogs(ctx context.Context, q api.LogSearch, projects []string, emit func(api.LogEntry) error) error {
	s := &clusterSearch{History: h, selection: selection{q, projects}, emit: emit,
		streams: map[string]*nodeStream{}, expired: map[string]time.Time{}, printed: map[string]printed{}}
	defer s.running.Wait()
	searchCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	live := make(chan api.LogEntry, streamBuffer)
	err := s.sendHistory(searchCtx, s.connectNewNodes(searchCtx, live))
	if err == nil && q.Follow {
		err = s.follow(searchCtx, live)
	}
	if ctx.Err() != nil { // only a client that is still connected sees this
		return fmt.Errorf("%w from node %s, whose orchd is stopping: run the command again", api.ErrUnreachable, h.cfg.Self)
	}
	return err
}

// connectNewNodes starts a stream for each node that has none, and returns those.
func (s *clusterSearch) connectNewNodes(ctx context.Context, live chan<- api.LogEntry) (started []*nodeStream) {
	for _, n := range s.cfg.View().Nodes {
		if s.streams[n.ID] == nil && n.Status != fsm.NodeLeft {
			stream := newNodeStream(s, n, live)
			s.streams[n.ID], started = stream, append(started, stream)
			s.running.Go(func() { stream.run(ctx) })
		}
	}
	return started
}

func (s *clusterSearch) sendHistory(ctx context.Context, streams []*nodeStream) error {
	var sources []merge.Source[api.LogEntry]
	var known, silent []string
	for _, stream := range streams {
		<-stream.opened
		known = append(known, stream.sources...)
		if stream.failed {
			silent = append(silent, stream.node)
		}
		sources = append(sources, merge.Source[api.LogEntry]{Items: stream.historyEntries})
	}

	if err := s.checkSources(known); err != nil && len(silent) > 0 {
		return fmt.Errorf("%w (node %s did not respond, and may have older %s)",
			err, strings.Join(silent, ", "), s.subject())
	} else if err != nil {
		return err
	}

	entries := merge.ByTime(sources, entryTime)
	if s.Tail > 0 {
		var err error
		if entries, err = s.lastOfCluster(s.cfg.View(), entries); err != nil {
			return err
		}
	}

	for e := range entries {
		if err := s.send(e); err != nil {
			return err
		}
	}

	for _, service := range slices.Sorted(maps.Keys(s.expired)) {
		if s.Tail == 0 || s.printed[service].lines < s.Tail {
			until := s.expired[service]
			text := fmt.Sprintf("older lines of %s have expired or reached a size limit, so some from before %s may be missing", service, formatUTC(until))
			if s.Requests {
				text = fmt.Sprintf("requests of %s from before %s have expired, or could not be stored",
					service, formatUTC(until))
			}
			if err := s.emit(api.LogEntry{At: until, Service: service, Notice: api.LogExpired, Line: text}); err != nil {
				return err
			}
		}
	}

	return ctx.Err()
}

// subject names what is searched, for errors.
func (s *clusterSearch) subject() string {
	if s.Requests {
		return "requests"
	}
	return "logs"
}

// checkSources refuses a source that neither the state nor a node knows. A search that follows may wait
// for a container.
func (s *clusterSearch) checkSources(known []string) error {
	v := s.cfg.View()
	for _, source := range s.Sources {
		only := selection{api.LogSearch{Sources: []string{source}, Project: s.Project}, s.projects}
		name, replica, _ := strings.Cut(source, "/")
		i := slices.IndexFunc(v.Services, only.selectsService(v))
		switch {
		case slices.Contains(known, source), s.Requests && source == api.NoService:
		case i < 0:
			return fmt.Errorf("%w: %q, and no node has kept %s of %s", fsm.ErrNoSuchService, name, s.subject(), source)
		case isJob(replica) && !slices.Contains(slices.Collect(maps.Keys(v.Services[i].Spec.Jobs)), replica):
			return fmt.Errorf("%w: service %s has no job %s: name a container by its number, such as %[2]s/1", fsm.ErrOutOfRange, name, replica)
		case isReplicaNumber(replica) && !s.Follow && len(only.currentReplicas(v)) == 0:
			return fmt.Errorf("%w: service %s has no container %s, and no node has kept logs of one: see 'orchctl ps %[2]s'", fsm.ErrOutOfRange, name, replica)
		}
	}
	return nil
}

// send emits an entry, after a notice if it is the first of a newer revision.
func (s *clusterSearch) send(e api.LogEntry) error {
	if e.Notice == api.LogExpired {
		if e.At.After(s.expired[e.Service]) {
			s.expired[e.Service] = e.At
		}
		return nil
	}

	if e.Notice != "" {
		return s.emit(e)
	}

	before := s.printed[e.Service]

	// A service that was removed and added again counts its revisions from 1.
	sv, _ := s.cfg.View().Service(e.Service)
	isCurrent := sv.Added <= e.At.UnixMilli()
	if isCurrent && before.last.UnixMilli() < sv.Added {
		before.revision = 0
	}
	s.printed[e.Service] = printed{before.lines + 1, later(before.last, e.At), max(before.revision, e.Revision)}

	if before.lines > 0 && e.Revision > before.revision {
		// A search may have left out its first lines.
		text := fmt.Sprintf("revision %d of %s has begun", e.Revision, e.Service)
		if i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == e.Revision }); i >= 0 && isCurrent {
			text = fmt.Sprintf("revision %d of %s began at %s", e.Revision, e.Service, formatUTC(time.UnixMilli(sv.Revisions[i].At)))
		}
		if err := s.emit(api.LogEntry{At: e.At, Service: e.Service, Revision: e.Revision, Notice: api.LogRevision, Line: text}); err != nil {
			return err
		}
	}

	return s.emit(e)
}

func formatUTC(at time.Time) string { return at.UTC().Format(time.DateTime + " MST") }

// follow emits lines as they arrive.
func (s *clusterSearch) follow(ctx context.Context, live chan api.LogEntry) error {
	err := s.emit(api.LogEntry{Notice: api.LogFollowing})

	// The last lines of a removed service may take two looks of its node.
	const lingerTicks = 3
	for tick, absent := time.Tick(followInterval), 0; err == nil && (absent < lingerTicks || len(live) > 0); {
		select {
		case e := <-live:
			err = s.send(e)
		case <-tick:
			for _, stream := range s.connectNewNodes(ctx, live) {
				s.running.Go(func() { stream.forwardHistory(ctx) })
			}
			absent++
			if s.mayPrintMore(s.cfg.View()) {
				absent = 0
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	return err
}

func (s *clusterSearch) mayPrintMore(v *fsm.State) bool {
	_, hasProject := v.Project(s.Project)
	selectsWholeProject := len(s.Sources) == 0 && hasProject // it may get services later
	return selectsWholeProject || slices.ContainsFunc(v.Services, s.selectsService(v))
}
