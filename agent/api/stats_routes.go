package api

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"orch/agent/api/stats"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	defaultStatsWindow = 5 * time.Second
	defaultStatsRange  = time.Hour
	// statsClockSkew is how far a query stays in the past, so that every node has finished its last second.
	statsClockSkew = 100 * time.Millisecond
	// statsTimeout bounds the query to a node. One that exceeds it gets only statsRetryTimeout for the
	// next statsRetryPeriod, because without a quorum no node is declared dead.
	statsTimeout      = 500 * time.Millisecond
	statsRetryTimeout = 50 * time.Millisecond
	statsRetryPeriod  = 10 * time.Second
	// statsFileFactor lengthens both timeouts for a query that may read files.
	statsFileFactor = 10
)

// StatsSource provides the figures of single nodes.
type StatsSource struct {
	Self  string
	Now   func() int64 // cluster time in ms
	Local func(stats.Query) stats.Report
	Peer  func(id string) (*Client, error)
	// PeerDelay is added to the timeout of a query to another node.
	PeerDelay time.Duration
	// Clients returns who has sent the requests of some services to this node. It may be nil.
	Clients func(services []string) ClientCounts
}

var statsRoutes = []route{
	{"GET /v1/stats", withStats((*Server).currentStats), anyRole, filtered, read("stats")},
	{"GET /v1/stats/history", withStats((*Server).statsHistory), anyRole, serviceInQuery, read("stats")},
	{"GET /v1/stats/period", withStats((*Server).statsPeriod), anyRole, filtered, read("stats")},
	nodeRoute("POST /v1/node/stats", withStats((*Server).nodeStats)),
	{"GET /v1/clients", withStats((*Server).clusterClients), anyRole, filtered, read("clients")},
	nodeRoute("POST /v1/node/clients", withStats((*Server).nodeClients)),
}

func withStats(f func(*Server, http.ResponseWriter, *http.Request) (any, error)) routeHandler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) {
		switch {
		case s.stats == nil:
			http.NotFound(w, r)
		case len(s.view().Nodes) == 0:
			writeError(w, fmt.Errorf("%w: run 'orchctl init' or 'orchctl join ADDR'", ErrNotMember))
		default:
			body, err := f(s, w, r)
			reply(w, body, err)
		}
	}
}

func (s *Server) nodeStats(w http.ResponseWriter, r *http.Request) (any, error) {
	var q stats.Query
	if err := readJSON(w, r, &q); err != nil {
		return nil, err
	}
	return s.stats.Local(q), nil
}

func (s *Server) currentStats(_ http.ResponseWriter, r *http.Request) (any, error) {
	window, err := querySeconds(r, "window", defaultStatsWindow, stats.FineRange)
	if err != nil {
		return nil, err
	}

	v, service := s.view(), r.URL.Query().Get("service")
	if _, ok := v.Service(service); !ok && service != "" {
		return nil, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, service)
	}

	end, seconds := s.stats.lastSecond(), int64(window/time.Second)
	reports, missing := s.stats.collect(r.Context(), v.Nodes, stats.Query{Current: true, From: end - seconds, Step: seconds})
	out := mergeCurrent(v, reports)
	if s.scope != nil {
		out = withOwnTotals(out, reports)
	}
	out.At = time.Unix(end, 0).UTC()
	out.WindowMS = window.Milliseconds()
	out.Missing = missing

	filter := filterOf(r, v)
	hides := func(name string) bool { return filter.hidden[name] || (service != "" && name != service) }
	out.Services = slices.DeleteFunc(out.Services, func(s ServiceStats) bool { return hides(s.Name) })
	out.Containers = slices.DeleteFunc(out.Containers, func(c ContainerStats) bool { return hides(c.Service) })
	return out, nil
}

func (s *Server) statsHistory(_ http.ResponseWriter, r *http.Request) (any, error) {
	span, err := querySeconds(r, "range", defaultStatsRange, stats.Retention)
	if err != nil {
		return nil, err
	}

	until, err := queryTime(r, "until")
	if err != nil {
		return nil, err
	}

	v := s.view()
	service := r.URL.Query().Get("service")
	id := r.URL.Query().Get("node")
	nodes := v.Nodes
	detail := withReplicas

	_, exists := v.Service(service)
	switch {
	case service != "" && id != "":
		return nil, fmt.Errorf("%w: got both service=%q and node=%q: expected at most one", ErrBadRequest, service, id)
	case service != "" && !exists:
		return nil, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, service)
	case id != "":
		node, ok := v.Node(id)
		if !ok {
			return nil, fmt.Errorf("%w: %q", fsm.ErrNoSuchNode, id)
		}
		nodes = []fsm.Node{node}
		detail = withoutReplicas
	}

	q := stats.HistoryQuery(service, s.stats.lastSecond(), span)
	if !until.IsZero() {
		if q, err = s.stats.periodQuery(until.Add(-span), until, stats.MaxPoints); err != nil {
			return nil, err
		}
		q.Service = service
	}

	reports, missing := s.stats.collect(r.Context(), nodes, q)
	return StatsHistory{StepMS: q.Step * 1000, Points: mergeHistory(q, reports, detail), Missing: missing}, nil
}

func querySeconds(r *http.Request, key string, fallback, limit time.Duration) (time.Duration, error) {
	text := r.URL.Query().Get(key)
	if text == "" {
		return fallback, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < time.Second || d > limit || d%time.Second != 0 {
		return 0, fmt.Errorf("%w: invalid %s=%q: expected whole seconds from 1s to %s, such as 30s or 2m", ErrBadRequest, key, text, appspec.FormatDuration(limit))
	}
	return d, nil
}

// statsCollector queries the nodes for their figures.
type statsCollector struct {
	StatsSource

	mu       sync.Mutex
	timedOut map[string]time.Time // when each node exceeded statsTimeout
}

func (c *statsCollector) lastSecond() int64 { return (c.Now() - statsClockSkew.Milliseconds()) / 1000 }

func (c *statsCollector) collect(ctx context.Context, nodes []fsm.Node, q stats.Query) (reports []stats.Report, missing []MissingNode) {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n fsm.Node) bool { return n.Status == fsm.NodeLeft })
	results, errs := make([]stats.Report, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { results[i], errs[i] = c.queryNode(ctx, n, q) })
	}
	wg.Wait()

	missing = []MissingNode{}
	for i, n := range nodes {
		if errs[i] != nil {
			missing = append(missing, MissingNode{n.ID, errs[i].Error()})
		} else {
			reports = append(reports, results[i])
		}
		if results[i].Damaged {
			missing = append(missing, MissingNode{n.ID, "some of its files are damaged; the rest is included"})
		}
	}

	return reports, missing
}

// queryNode returns a node's report, or the reason to show for its absence.
func (c *statsCollector) queryNode(ctx context.Context, n fsm.Node, q stats.Query) (r stats.Report, err error) {
	if n.ID == c.Self {
		return c.Local(q), nil
	}

	timeout := c.timeoutFor(n.ID)
	if !q.Current && q.Step >= 60 {
		timeout *= statsFileFactor
	}

	err = c.callPeer(ctx, n, timeout, func(ctx context.Context, peer *Client) (err error) {
		r, err = peer.NodeStats(ctx, q)
		return err
	})
	if err == nil && r.Node != n.ID {
		return r, fmt.Errorf("node %q responded at its address", r.Node)
	}

	return r, err
}

// callPeer queries another node. Its error is the reason to show for that node's absence.
func (c *statsCollector) callPeer(
	ctx context.Context, n fsm.Node, timeout time.Duration, call func(context.Context, *Client) error,
) error {
	if n.Status == fsm.NodeDead {
		return errors.New("it is dead")
	}

	peer, err := c.Peer(n.ID)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, timeout+c.PeerDelay)
	defer cancel()

	err = call(ctx, peer)
	c.recordResult(n.ID, err)
	if errors.Is(err, ErrUnreachable) || errors.Is(err, context.DeadlineExceeded) {
		return errors.New("it does not respond")
	}

	return err
}

func (c *statsCollector) timeoutFor(id string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.timedOut, func(_ string, at time.Time) bool { return time.Since(at) >= statsRetryPeriod })
	if _, recently := c.timedOut[id]; recently {
		return statsRetryTimeout
	}
	return statsTimeout
}

func (c *statsCollector) recordResult(id string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		delete(c.timedOut, id)
		return
	}
	if _, recently := c.timedOut[id]; !recently && errors.Is(err, context.DeadlineExceeded) {
		c.timedOut[id] = time.Now()
	}
}

// NodeStats returns the figures of one node. Only other nodes may call it.
func (c *Client) NodeStats(ctx context.Context, q stats.Query) (r stats.Report, err error) {
	err = c.call(ctx, http.MethodPost, "/v1/node/stats", q, &r)
	return r, err
}
