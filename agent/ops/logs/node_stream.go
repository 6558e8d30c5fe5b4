package logs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

const (
	// streamBuffer is how many entries of a node may wait for the others.
	streamBuffer = 64
	// openTimeout bounds the wait for a node's first entry, and deadOpenTimeout that for a dead node's.
	openTimeout     = 10 * time.Second
	deadOpenTimeout = 2 * time.Second
	// resumeOverlap is how far the lines of a busy container may be behind those of another, as with a slow reader.
	resumeOverlap = 10 * time.Minute
)

// nodeStream reads one node's part of a search. If that follows, it resumes after a failure, because
// containers keep running while their orchd restarts.
type nodeStream struct {
	search *clusterSearch
	node   string

	// opened is closed when sources and failed are set.
	opened  chan struct{}
	sources []string
	failed  bool
	// history is closed after the lines that existed at the start. Later ones go to live.
	history chan api.LogEntry
	live    chan<- api.LogEntry

	// All lines before complete have been sent, and none after newest. Both are by the node's clock.
	complete, newest time.Time
	sent             map[replica]time.Time // the last line of each
}

// replica is api.LogEntry.Source as a key that needs no allocation.
type replica struct {
	service, job string
	number       int
}

func replicaOf(e api.LogEntry) replica { return replica{e.Service, e.Job, e.Number} }

func newNodeStream(s *clusterSearch, n fsm.Node, live chan<- api.LogEntry) *nodeStream {
	return &nodeStream{search: s, node: n.ID, opened: make(chan struct{}),
		history: make(chan api.LogEntry, streamBuffer), live: live, sent: map[replica]time.Time{}}
}

func (n *nodeStream) historyEntries(yield func(api.LogEntry) bool) {
	for e := range n.history {
		if !yield(e) {
			return
		}
	}
}

// forwardHistory is for a node that has joined while the search follows.
func (n *nodeStream) forwardHistory(ctx context.Context) {
	for e := range n.history {
		_ = sendTo(ctx, n.live, e) // run ends too
	}
}

func sendTo(ctx context.Context, out chan<- api.LogEntry, e api.LogEntry) error {
	select {
	case out <- e: // much cheaper than the select below
		return nil
	default:
	}

	select {
	case out <- e:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (n *nodeStream) run(ctx context.Context) {
	var out chan<- api.LogEntry = n.history
	var opening sync.Once
	endHistory := sync.OnceFunc(func() { close(n.history); out = n.live })
	for q, reported := n.search.LogSearch, false; ; {
		alreadySent := maps.Clone(n.sent)
		err := n.read(ctx, q, func(e api.LogEntry) error {
			switch {
			case e.Notice == sourcesNotice:
				opening.Do(func() { n.sources = strings.Fields(e.Line); close(n.opened) })
				return nil
			case e.Notice == api.LogFollowing:
				endHistory()
				n.complete, reported = e.At, false
				return nil
			case e.Notice == api.LogExpired && q.Grep == "":
				if last, resumes := alreadySent[replicaOf(e)]; resumes && e.Number > 0 && e.At.After(last) {
					e = lossNotice(e, last, e.At)
					e.Line = "may have " + e.Line // the log is only known to be large enough for a rotation
				}
			case e.Notice == "" && !e.Untimed:
				if !e.At.After(alreadySent[replicaOf(e)]) {
					return nil
				}
				n.newest, n.sent[replicaOf(e)] = later(n.newest, e.At), e.At
				if out == n.history { // it is in order
					n.complete = e.At
				}
			}

			return sendTo(ctx, out, e)
		})

		opening.Do(func() { n.failed = true; close(n.opened) })
		member, _ := n.search.cfg.View().Node(n.node)
		hasLeft := member.ID == "" || member.Status == fsm.NodeLeft
		if err != nil && !reported && !hasLeft {
			_, reported = sendTo(ctx, out, n.failureNotice(err)), true
		}

		endHistory()
		if !q.Follow || hasLeft {
			return
		}
		if !backoff.Sleep(ctx, logResumeInterval) {
			return
		}

		if !n.complete.IsZero() && n.search.cfg.Timed {
			q.Since, q.Tail = later(n.complete, n.newest.Add(-resumeOverlap)), 0
		}
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

var errNoResponse = errors.New("timed out")

// read makes one request. It gives up on a node that sends nothing at all, or that is declared dead meanwhile.
func (n *nodeStream) read(ctx context.Context, q api.LogSearch, each func(api.LogEntry) error) error {
	cfg := n.search.cfg
	if n.node == cfg.Self {
		return n.search.SearchNodeLogs(ctx, q, n.search.projects, each)
	}

	client, err := cfg.Peer(n.node)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var responded atomic.Bool
	n.search.running.Go(func() { cancel(n.watch(ctx, &responded)) })

	err = client.SearchNodeLogs(ctx, q, n.search.projects, func(e api.LogEntry) error {
		responded.Store(true)
		return each(e)
	})
	if err != nil && context.Cause(ctx) == errNoResponse {
		return errNoResponse
	}

	return err
}

// watch returns errNoResponse when the node should no longer be waited for.
func (n *nodeStream) watch(ctx context.Context, responded *atomic.Bool) error {
	isDead := func() bool {
		member, _ := n.search.cfg.View().Node(n.node)
		return member.Status == fsm.NodeDead
	}

	began := time.Now()
	wasDead := isDead()
	tick := time.Tick(deadOpenTimeout)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}

		dead := isDead()
		justDied := dead && !wasDead
		failedToOpen := !responded.Load() && (dead || time.Since(began) >= openTimeout)
		if justDied || failedToOpen {
			return errNoResponse
		}
		wasDead = dead
	}
}

// failureNotice is only a warning if the search is for recent lines and the node runs none of the replicas.
func (n *nodeStream) failureNotice(err error) api.LogEntry {
	s := n.search
	e := api.LogEntry{Node: n.node, Notice: api.LogIncomplete, Line: fmt.Sprintf("node %s did not send its logs: %v", n.node, err)}
	if s.Requests {
		e.Line = fmt.Sprintf("the requests that node %s received are missing: %v", n.node, err)
	}
	if s.isRecentOnly() && !slices.ContainsFunc(s.currentReplicas(s.cfg.View()), func(r currentReplica) bool { return r.node == n.node }) {
		e.Notice, e.Line = api.LogWarning, fmt.Sprintf("node %s, which may have lines of removed containers, did not send them: %v", n.node, err)
	}
	return e
}
