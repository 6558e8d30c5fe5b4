package server

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/fsm"
)

var statsClientsRoutes = []route{
	{"GET /v1/clients", withStats((*Server).clusterClients), anyRole, filtered, read("clients")},
	nodeRoute("POST /v1/node/clients", withStats((*Server).nodeClients)),
}

func (s *Server) nodeClients(w http.ResponseWriter, r *http.Request) (any, error) {
	var q api.NodeClientQuery
	if err := readJSON(w, r, &q); err != nil {
		return nil, err
	}
	return s.stats.localClients(q), nil
}

func (s *Server) clusterClients(_ http.ResponseWriter, r *http.Request) (any, error) {
	v := s.view()
	q := api.ClientQuery{Service: r.URL.Query().Get("service"), Project: r.URL.Query().Get("project")}
	services, err := s.selectServices(v, q)
	if err != nil {
		return nil, err
	}

	counts, missing := s.stats.collectClients(r.Context(), v.Nodes, api.NodeClientQuery{Services: services})

	report := api.ClientReport{ClientCounts: stats.MergeClients(counts).Cut(stats.ClusterLimit), Missing: missing}
	report.Advice, report.BehindProxy = report.ClientCounts.BehindProxy()
	return report, nil
}

// selectServices relies on a scoped user's view, which has no service of another project.
func (s *Server) selectServices(v *fsm.State, q api.ClientQuery) (names []string, err error) {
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

func (c *statsCollector) localClients(q api.NodeClientQuery) api.ClientCounts {
	if c.Clients == nil {
		return api.ClientCounts{}
	}
	return c.Clients(q.Services)
}

func (c *statsCollector) collectClients(ctx context.Context, nodes []fsm.Node, q api.NodeClientQuery) (
	counts []api.ClientCounts, missing []api.MissingNode,
) {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n fsm.Node) bool { return n.Status == fsm.NodeLeft })
	results := make([]api.ClientCounts, len(nodes))
	errs := make([]error, len(nodes))

	var queries sync.WaitGroup
	for i, n := range nodes {
		if n.ID == c.Self {
			results[i] = c.localClients(q)
			continue
		}

		timeout := statsFileFactor * c.timeoutFor(n.ID) // users ask during an overload
		query := func(ctx context.Context, peer *api.Client) (err error) {
			results[i], err = peer.NodeClients(ctx, q)
			return err
		}
		queries.Go(func() { errs[i] = c.callPeer(ctx, n, timeout, query) })
	}
	queries.Wait()

	missing = []api.MissingNode{}
	for i, n := range nodes {
		if errs[i] != nil {
			missing = append(missing, api.MissingNode{Node: n.ID, Reason: errs[i].Error()})
		} else {
			counts = append(counts, results[i])
		}
	}
	return counts, missing
}
