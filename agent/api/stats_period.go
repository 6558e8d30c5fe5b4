package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"orch/agent/api/stats"
	"orch/fsm"
	"orch/fsm/appspec"
)

// minStatsGap is the time without figures from which a node's share counts as incomplete. The last
// minute is unfinished, and a restart takes a moment.
const minStatsGap = 2 * time.Minute

// StatsPeriodQuery selects the figures of a period within the last 30 days.
type StatsPeriodQuery struct {
	// Service or Project restrict the services.
	Service, Project string
	Since            time.Time
	Until            time.Time // zero means now
}

// StatsPeriod has the figures of a period, which is widened to whole steps. A step is a minute, or an
// hour if the period began more than two days ago.
type StatsPeriod struct {
	Since  time.Time `json:"since"`
	Until  time.Time `json:"until"`
	StepMS int64     `json:"step_ms"`
	// Services and Nodes have the totals, with the mean of Usage and without Replicas. A scoped user gets no nodes.
	Services []ServiceStats `json:"services"`
	Nodes    []NodeStats    `json:"nodes"`
	// Points has the sum of Services for every step, oldest first.
	Points []StatsPoint `json:"points"`
	// Missing lists the nodes whose share is absent or incomplete.
	Missing []MissingNode `json:"missing"`
}

// StatsPeriod returns the figures of a period.
func (c *Client) StatsPeriod(ctx context.Context, q StatsPeriodQuery) (p StatsPeriod, err error) {
	v := url.Values{"service": {q.Service}, "project": {q.Project}}
	setTime(v, "since", q.Since)
	setTime(v, "until", q.Until)
	return p, c.call(ctx, http.MethodGet, "/v1/stats/period?"+v.Encode(), nil, &p)
}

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
	end := min(q.End(), s.stats.lastSecond())
	out := StatsPeriod{
		Since: time.Unix(q.From, 0).UTC(), Until: time.Unix(end, 0).UTC(), StepMS: q.Step * 1000,
		Services: []ServiceStats{}, Nodes: []NodeStats{}, Points: mergeHistory(q, reports, withoutReplicas),
		Missing: append(missing, incompleteShares(nodes, reports, q.From, end)...),
	}
	for _, name := range names {
		out.Services = append(out.Services, ServiceStats{name, totalFigures(name, reports...)})
	}

	for _, report := range reports {
		if s.scope == nil { // the figures of a machine include other projects
			out.Nodes = append(out.Nodes,
				NodeStats{ID: report.Node, Figures: totalFigures("", report), Capacity: usageOf(report.Capacity)})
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
		return stats.Query{}, BadRequestf(
			"the period from %s to %s has no statistics: choose one within the last 30 days",
			since.UTC().Format(time.RFC3339), time.Unix(end, 0).UTC().Format(time.RFC3339))
	}
	return stats.PeriodQuery(from, end, now, points), nil
}

func totalFigures(name string, reports ...stats.Report) Figures {
	var sum sampleSum
	for _, r := range reports {
		sum.add(r.Totals[name]...)
	}
	return sum.figures(nil)
}

// incompleteShares lists the nodes that lack a part of a period since they joined, or have left with their share.
func incompleteShares(nodes []fsm.Node, reports []stats.Report, from, end int64) (out []MissingNode) {
	for _, n := range nodes {
		if n.Status == fsm.NodeLeft && n.Since/1000 > from {
			out = append(out, MissingNode{n.ID, "it has left the cluster"})
		}
		if i := slices.IndexFunc(reports, func(r stats.Report) bool { return r.Node == n.ID }); i >= 0 {
			counted := time.Duration(countedSeconds(reports[i].Totals[""])) * time.Second
			gap := time.Duration(end-max(from, n.Joined/1000))*time.Second - counted
			amount := "no figures for " + appspec.FormatDuration(gap.Round(time.Minute))
			if counted > 0 && gap > 10*counted { // as on a new node below level 20
				amount = "figures for only " + appspec.FormatDuration(counted)
			}
			if gap >= minStatsGap {
				out = append(out, MissingNode{n.ID, "it has " + amount + " of this period"})
			}
		}
	}
	return out
}
