package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/fsm"
	"orch/fsm/appspec"
)

var statsRoutes = []route{
	{"GET /v1/stats", withStats((*Server).currentStats), anyRole, filtered, read("stats")},
	{"GET /v1/stats/history", withStats((*Server).statsHistory), anyRole, serviceInQuery, read("stats")},
	{"GET /v1/stats/period", withStats((*Server).statsPeriod), anyRole, filtered, read("stats")},
	nodeRoute("POST /v1/node/stats", withStats((*Server).nodeStats)),
}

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

func withStats(f func(*Server, http.ResponseWriter, *http.Request) (any, error)) routeHandler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) {
		switch {
		case s.stats == nil:
			http.NotFound(w, r)
		case len(s.view().Nodes) == 0:
			writeError(w, fmt.Errorf("%w: run 'orchctl init' or 'orchctl join ADDR'", api.ErrNotMember))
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
	q := stats.Query{Current: true, From: end - seconds, Step: seconds}
	reports, missing := s.stats.collect(r.Context(), v.Nodes, q)
	dropTCPLatency(v, q, reports)

	out := mergeCurrent(v, reports)
	if s.scope != nil {
		out = withOwnTotals(out, reports)
	}
	out.At = time.Unix(end, 0).UTC()
	covered, incomplete := coveredWindow(window, reports)
	out.WindowMS = covered.Milliseconds()
	out.Missing = append(missing, incomplete...)

	filter := filterOf(r, v)
	hides := func(name string) bool { return filter.hidden[name] || (service != "" && name != service) }
	out.Services = slices.DeleteFunc(out.Services, func(s api.ServiceStats) bool { return hides(s.Name) })
	out.Containers = slices.DeleteFunc(out.Containers, func(c api.ContainerStats) bool { return hides(c.Service) })
	return out, nil
}

// maxWindowGap is how much of a window a node may lack without being listed as incomplete. A busy node takes its
// samples late.
const maxWindowGap = 5 * time.Second

// coveredWindow shortens a window to the longest time that a node has counted, and lists the nodes that have counted
// less. A node's current figures begin when its orchd starts or reloads.
func coveredWindow(window time.Duration, reports []stats.Report) (covered time.Duration, incomplete []api.MissingNode) {
	counted := func(r stats.Report) time.Duration { return time.Duration(countedSeconds(r.Points)) * time.Second }
	for _, r := range reports {
		covered = max(covered, min(window, counted(r)))
	}
	if covered == 0 {
		return window, nil // the figures are absent, not zero
	}

	for _, r := range reports {
		if covered-counted(r) > maxWindowGap {
			reason := "it has figures for only " + appspec.FormatDuration(counted(r)) + " of this window"
			incomplete = append(incomplete, api.MissingNode{Node: r.Node, Reason: reason})
		}
	}

	return covered, incomplete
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
		return nil, fmt.Errorf("%w: got both service=%q and node=%q: expected at most one", api.ErrBadRequest, service,
			id)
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
	dropTCPLatency(v, q, reports)

	return api.StatsHistory{StepMS: q.Step * 1000, Points: mergeHistory(q, reports, detail), Missing: missing}, nil
}

// statsCollector queries the nodes for their figures.
type statsCollector struct {
	api.StatsSource

	mu       sync.Mutex
	timedOut map[string]time.Time // when each node exceeded statsTimeout
}

func (c *statsCollector) lastSecond() int64 { return (c.Now() - statsClockSkew.Milliseconds()) / 1000 }

func (c *statsCollector) collect(ctx context.Context, nodes []fsm.Node, q stats.Query) (reports []stats.Report, missing []api.MissingNode) {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n fsm.Node) bool { return n.Status == fsm.NodeLeft })
	results, errs := make([]stats.Report, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { results[i], errs[i] = c.queryNode(ctx, n, q) })
	}
	wg.Wait()

	missing = []api.MissingNode{}
	for i, n := range nodes {
		if errs[i] != nil {
			missing = append(missing, api.MissingNode{Node: n.ID, Reason: errs[i].Error()})
		} else {
			reports = append(reports, results[i])
		}
		if results[i].Damaged {
			missing = append(missing, api.MissingNode{Node: n.ID,
				Reason: "some of its files are damaged; the rest is included"})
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

	err = c.callPeer(ctx, n, timeout, func(ctx context.Context, peer *api.Client) (err error) {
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
	ctx context.Context, n fsm.Node, timeout time.Duration, call func(context.Context, *api.Client) error,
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
	if errors.Is(err, api.ErrUnreachable) || errors.Is(err, context.DeadlineExceeded) {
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

// minStatsGap is the time without figures from which a node's share counts as incomplete. The last
// minute is unfinished, and a restart takes a moment.
const minStatsGap = 2 * time.Minute

func (s *Server) statsPeriod(_ http.ResponseWriter, r *http.Request) (any, error) {
	since, sinceErr := queryTime(r, "since")
	until, untilErr := queryTime(r, "until")
	if err := cmp.Or(sinceErr, untilErr); err != nil {
		return nil, err
	}

	q, err := s.stats.periodQuery(since, until, stats.MaxPeriodPoints)
	if err != nil {
		return nil, err
	}

	v := s.view()
	service := r.URL.Query().Get("service")
	project := r.URL.Query().Get("project")

	var names []string
	for _, sv := range v.Services {
		if (service == "" || sv.Name == service) && (project == "" || sv.Spec.Project == project) {
			names = append(names, sv.Name)
		}
	}
	q.Totals, q.Services = true, strings.Join(names, " ")

	if _, exists := v.Project(project); project != "" && !exists && len(names) == 0 {
		return nil, fmt.Errorf("%w: %.80q", fsm.ErrNoSuchProject, project)
	} else if service != "" && len(names) == 0 {
		return nil, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, service)
	}

	nodes := slices.DeleteFunc(slices.Clone(v.Nodes), func(n fsm.Node) bool { return n.Joined/1000 >= q.End() })
	reports, missing := s.stats.collect(r.Context(), nodes, q)
	dropTCPLatency(v, q, reports)

	end := min(q.End(), s.stats.lastSecond())
	out := api.StatsPeriod{
		Since: time.Unix(q.From, 0).UTC(), Until: time.Unix(end, 0).UTC(), StepMS: q.Step * 1000,
		Services: []api.ServiceStats{}, Nodes: []api.NodeStats{}, Points: mergeHistory(q, reports, withoutReplicas),
		Missing: append(missing, incompleteShares(nodes, reports, q.From, end)...),
	}
	for _, name := range names {
		out.Services = append(out.Services, api.ServiceStats{Name: name, Figures: totalFigures(name, reports...)})
	}

	for _, report := range reports {
		if s.scope == nil { // the figures of a machine include other projects
			out.Nodes = append(out.Nodes,
				api.NodeStats{ID: report.Node, Figures: totalFigures("", report), Capacity: usageOf(report.Capacity)})
		}
	}

	return out, nil
}

// periodQuery leaves out what is older than the files, or in the future.
func (c *statsCollector) periodQuery(since, until time.Time, points int64) (stats.Query, error) {
	now := c.lastSecond()
	from, end := max(since.Unix(), now-int64(stats.Retention/time.Second)), now
	if !until.IsZero() {
		end = min(end, until.Unix())
	}
	if from >= end {
		return stats.Query{}, api.BadRequestf(
			"the period from %s to %s has no statistics: choose one within the last 30 days",
			since.UTC().Format(time.RFC3339), time.Unix(end, 0).UTC().Format(time.RFC3339))
	}
	return stats.PeriodQuery(from, end, now, points), nil
}

func totalFigures(name string, reports ...stats.Report) api.Figures {
	var sum sampleSum
	for _, r := range reports {
		sum.add(r.Totals[name]...)
	}
	return sum.figures(nil)
}

// incompleteShares lists the nodes that lack a part of a period since they joined, or have left with their share.
func incompleteShares(nodes []fsm.Node, reports []stats.Report, from, end int64) (out []api.MissingNode) {
	for _, n := range nodes {
		if n.Status == fsm.NodeLeft && n.Since/1000 > from {
			out = append(out, api.MissingNode{Node: n.ID, Reason: "it has left the cluster"})
		}
		if i := slices.IndexFunc(reports, func(r stats.Report) bool { return r.Node == n.ID }); i >= 0 {
			counted := time.Duration(countedSeconds(reports[i].Totals[""])) * time.Second
			gap := time.Duration(end-max(from, n.Joined/1000))*time.Second - counted
			amount := "no figures for " + appspec.FormatDuration(gap.Round(time.Minute))
			if counted > 0 && gap > 10*counted { // as on a new node below level 20
				amount = "figures for only " + appspec.FormatDuration(counted)
			}
			if gap >= minStatsGap {
				out = append(out, api.MissingNode{Node: n.ID, Reason: "it has " + amount + " of this period"})
			}
		}
	}
	return out
}
