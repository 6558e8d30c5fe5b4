package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"

	"orch/agent/api/stats"
	"orch/fsm"
)

// The parts of a ClientReport.
type (
	ClientCounts  = stats.ClientReport
	ClientRanking = stats.ClientRanking
	ClientEntry   = stats.ClientEntry
	ClientLoad    = stats.ClientLoad
)

// ClientQuery selects services. Its zero value selects all that the caller may see.
type ClientQuery struct {
	Service string
	Project string
}

// ClientReport says who has sent requests from outside in the last five minutes, to all nodes.
type ClientReport struct {
	ClientCounts
	// BehindProxy means that all clients look like one proxy. Advice then says why, and what to do.
	BehindProxy bool          `json:"behind_proxy"`
	Advice      string        `json:"advice,omitempty"`
	Missing     []MissingNode `json:"missing"`
}

// Clients returns the user agents and networks with the most requests or the most time.
func (c *Client) Clients(ctx context.Context, q ClientQuery) (r ClientReport, err error) {
	v := url.Values{"service": {q.Service}, "project": {q.Project}}
	return r, c.call(ctx, http.MethodGet, "/v1/clients?"+v.Encode(), nil, &r)
}

// NodeClientQuery selects the services of one node's counts.
type NodeClientQuery struct {
	Services []string `json:"services"`
}

func (s *Server) nodeClients(w http.ResponseWriter, r *http.Request) (any, error) {
	var q NodeClientQuery
	if err := readJSON(w, r, &q); err != nil {
		return nil, err
	}
	return s.stats.localClients(q), nil
}

func (s *Server) clusterClients(_ http.ResponseWriter, r *http.Request) (any, error) {
	v := s.view()
	services, err := s.selectServices(v, ClientQuery{r.URL.Query().Get("service"), r.URL.Query().Get("project")})
	if err != nil {
		return nil, err
	}

	counts, missing := s.stats.collectClients(r.Context(), v.Nodes, NodeClientQuery{services})

	report := ClientReport{ClientCounts: stats.MergeClients(counts).Cut(stats.ClusterLimit), Missing: missing}
	report.Advice, report.BehindProxy = report.ClientCounts.BehindProxy()
	return report, nil
}

// selectServices relies on a scoped user's view, which has no service of another project.
func (s *Server) selectServices(v *fsm.State, q ClientQuery) (names []string, err error) {
	if s.scope != nil && q.Project != "" {
		if err := s.scope.access().CheckProject(q.Project); err != nil {
			return nil, err
		}
	}

	for _, sv := range v.Services {
		isInProject := q.Project == "" || sv.Spec.Project == q.Project
		if isInProject && (q.Service == "" || sv.Name == q.Service) {
			names = append(names, sv.Name)
		}
	}

	if q.Service != "" && len(names) == 0 {
		return nil, fmt.Errorf("%w: %.80q", fsm.ErrNoSuchService, q.Service)
	}
	return names, nil
}

func (c *statsCollector) localClients(q NodeClientQuery) ClientCounts {
	if c.Clients == nil {
		return ClientCounts{}
	}
	return c.Clients(q.Services)
}

func (c *statsCollector) collectClients(ctx context.Context, nodes []fsm.Node, q NodeClientQuery) (
	counts []ClientCounts, missing []MissingNode,
) {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n fsm.Node) bool { return n.Status == fsm.NodeLeft })
	results := make([]ClientCounts, len(nodes))
	errs := make([]error, len(nodes))

	var queries sync.WaitGroup
	for i, n := range nodes {
		if n.ID == c.Self {
			results[i] = c.localClients(q)
			continue
		}

		timeout := statsFileFactor * c.timeoutFor(n.ID) // users ask during an overload
		query := func(ctx context.Context, peer *Client) (err error) {
			results[i], err = peer.NodeClients(ctx, q)
			return err
		}
		queries.Go(func() { errs[i] = c.callPeer(ctx, n, timeout, query) })
	}
	queries.Wait()

	missing = []MissingNode{}
	for i, n := range nodes {
		if errs[i] != nil {
			missing = append(missing, MissingNode{n.ID, errs[i].Error()})
		} else {
			counts = append(counts, results[i])
		}
	}
	return counts, missing
}

// NodeClients returns the counts of one node. Only other nodes may call it.
func (c *Client) NodeClients(ctx context.Context, q NodeClientQuery) (counts ClientCounts, err error) {
	err = c.call(ctx, http.MethodPost, "/v1/node/clients", q, &counts)
	return counts, err
}
