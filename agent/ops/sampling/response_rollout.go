package sampling

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/cluster"
	"orch/fsm"
	"orch/proxy"
)

const (
	// responseInterval is the usual length of a window, and the time between reports.
	responseInterval = time.Second
	// A window with fewer than sparseRequests stays open for up to maxSparseWindow, until both
	// versions have responded. Otherwise a quiet service would never be compared.
	sparseRequests  = 10
	maxSparseWindow = 5 * time.Second
	// maxQueuedWindows limits the windows that wait for the next report. The rest are dropped.
	maxQueuedWindows = 256
	// responseReportTimeout limits the proposals of one pass. The next pass repeats them.
	responseReportTimeout = 2 * time.Second
	// nodePingTimeout and maxNodePings limit the checks of nodes whose containers failed requests.
	nodePingTimeout = time.Second
	maxNodePings    = 16
)

// ResponseReporter compares the old and the new version of each rolling update, as this node's
// proxy sees them, and reports the totals. Sampling and reporting are separate tasks, so that a
// slow leader does not make a window longer.
type ResponseReporter struct {
	self  string
	views interface {
		View() *fsm.State
		Subscribe() (<-chan struct{}, func())
	}
	counts  func() []proxy.BuildResponses
	ping    func(ctx context.Context, node string) error
	propose func(context.Context, fsm.Command) (any, error)
	windows chan responseWindow
	log     *slog.Logger
}

// NewResponseReporter starts nothing.
func NewResponseReporter(m *cluster.Member, p *proxy.Proxy, log *slog.Logger) *ResponseReporter {
	return &ResponseReporter{
		self: m.Views.Self, views: m.Views.Store, counts: p.BuildResponses, propose: m.Proposer.Propose,
		ping: func(ctx context.Context, node string) error {
			_, err := m.Peers.Report(ctx, node)
			return err
		},
		windows: make(chan responseWindow, maxQueuedWindows), log: log,
	}
}

// Sample divides the proxy's counts into windows. It sets no timer unless there is a rollout.
func (r *ResponseReporter) Sample(ctx context.Context) error {
	changed, unsubscribe := r.views.Subscribe()
	defer unsubscribe()
	var open map[rolloutKey]windowStart
	var tick <-chan time.Time
	for {
		if open = r.advanceWindows(open, tick == nil); len(open) > 0 && tick == nil {
			tick = time.After(responseInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-tick:
			tick = nil
		}
	}
}

// advanceWindows queues the windows that have ended, and returns the open ones. A window ends early
// when the service's rows change, because each version's share of the traffic may change with them.
func (r *ResponseReporter) advanceWindows(open map[rolloutKey]windowStart, due bool) map[rolloutKey]windowStart {
	v := r.views.View()
	counts := sync.OnceValue(r.counts)

	next := map[rolloutKey]windowStart{}
	for sv := range v.AwakeServices {
		if !fsm.CountsBuilds(v, sv) {
			continue
		}

		key, rows := rolloutKey{sv.Name, sv.Newest().Number}, v.Rows(sv.Name)
		if start, ok := open[key]; ok {
			w := start.windowUntil(sv, counts())
			staysOpen := !due || (w.isSparse() && time.Since(start.at) < maxSparseWindow)
			if staysOpen && slices.Equal(start.rows, rows) {
				next[key] = start
				continue
			}

			select {
			case r.windows <- w:
			default:
			}
		}

		next[key] = windowStart{time.Now(), rows, counts()}
	}

	return next
}

// Report adds up the windows, and proposes the totals until the state has them.
func (r *ResponseReporter) Report(ctx context.Context) error {
	totals := map[rolloutKey]fsm.ResponseReport{}
	var retry <-chan time.Time
	for {
		var windows []responseWindow
		select {
		case <-ctx.Done():
			return nil
		case <-retry:
		case w := <-r.windows:
			windows = append(windows, w)
		}

		for range len(r.windows) {
			windows = append(windows, <-r.windows)
		}

		lost := r.lostNodes(ctx, windows)
		for _, w := range windows {
			totals[w.rolloutKey] = r.addWindow(totals[w.rolloutKey], w, lost)
		}

		r.proposeTotals(ctx, totals)
		if len(totals) > 0 {
			retry = time.After(responseInterval)
		}
	}
}

// addWindow returns total with the responses of w, apart from those of lost nodes.
func (r *ResponseReporter) addWindow(
	total fsm.ResponseReport, w responseWindow, lost map[string]bool,
) fsm.ResponseReport {
	v := r.views.View()
	sv, _ := v.Service(w.service)
	if reported := sv.ReportOf(r.self); hasMoreRequests(reported, total) {
		total = reported // this daemon was restarted during the rollout
	}

	total.Total = total.Total.Add(fsm.CompareWindow(sumResponses(w.updated, lost), sumResponses(w.old, lost)))
	if v.HasDefaultErrorLimit(sv) {
		total.Errors = total.Errors.Add(w.errorTotals(lost))
	}
	return total
}

func hasMoreRequests(a, b fsm.ResponseReport) bool {
	return a.Total.New.Requests > b.Total.New.Requests || a.Errors.Requests > b.Errors.Requests
}

// proposeTotals proposes the totals and first responses that the state lacks, and forgets finished rollouts.
func (r *ResponseReporter) proposeTotals(ctx context.Context, totals map[rolloutKey]fsm.ResponseReport) {
	ctx, cancel := context.WithTimeout(ctx, responseReportTimeout)
	defer cancel()

	for key, total := range totals {
		v := r.views.View()
		sv, _ := v.Service(key.service)
		if sv.Newest().Number != key.revision || sv.Newest().Outcome != fsm.Rolling {
			delete(totals, key)
			continue
		}

		first := unreportedFirstResponse(v, sv, r.counts)
		if first == "" && !hasMoreRequests(total, sv.ReportOf(r.self)) {
			continue
		}

		c := fsm.ReportResponses{
			Node: r.self, Service: key.service, Revision: key.revision,
			Total: total.Total, Errors: total.Errors, FirstResponse: first,
		}
		if _, err := r.propose(ctx, c); err != nil {
			r.log.Debug("failed to report responses", "service", key.service, "reason", err)
		}
	}
}

// lostNodes returns the nodes whose containers failed requests, and that do not respond themselves.
// Such failures say nothing about a version. The state would show the loss only seconds later.
func (r *ResponseReporter) lostNodes(ctx context.Context, windows []responseWindow) map[string]bool {
	lost := map[string]bool{}
	for _, w := range windows {
		for _, c := range slices.Concat(w.updated, w.old) {
			if c.Failures > 0 && c.Node != r.self {
				lost[c.Node] = true
			}
		}
	}

	ctx, cancel := context.WithTimeout(ctx, nodePingTimeout)
	defer cancel()

	var mu sync.Mutex
	var pings errgroup.Group
	pings.SetLimit(maxNodePings)

	for _, id := range slices.Sorted(maps.Keys(lost)) {
		pings.Go(func() error {
			if n, _ := r.views.View().Node(id); n.Status != fsm.NodeDead && r.ping(ctx, id) == nil {
				mu.Lock()
				defer mu.Unlock()
				delete(lost, id)
			}
			return nil
		})
	}

	_ = pings.Wait() // none returns an error
	return lost
}
