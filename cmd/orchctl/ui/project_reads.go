package ui

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"golang.org/x/sync/errgroup"

	"orch/agent/api"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/data/backup"
	"orch/fsm"
)

// maxParallelHistories limits the requests for one chart. Each makes the node query all others.
const maxParallelHistories = 4

func (s state) projectServices(project string) (list []api.ServiceStatus) {
	for _, status := range s.overview.Status.Services {
		if s.overview.Services[status.Name].Project == project {
			list = append(list, status)
		}
	}
	return list
}

// readAddresses returns the URLs and ports of a project, as 'orchctl apply' prints them.
func readAddresses(ctx context.Context, s state, r *http.Request) (list []string, err error) {
	certificates, err := s.node.client.Certificates(ctx)
	if err != nil {
		return nil, err
	}
	for _, status := range s.projectServices(r.PathValue("name")) {
		list = append(list, apply.LiveAddresses(status, s.overview.Status.Nodes, certificates.Certificates)...)
	}
	slices.Sort(list)
	return slices.Compact(list), nil
}

// nextCheckpoint adds the reasons of 'orchctl backup status'.
type nextCheckpoint struct {
	api.NextCheckpoint
	Lacks  []string `json:"lacks,omitempty"`
	Limits string   `json:"limits"`
}

// readNextCheckpoint returns nil for a project that gets no checkpoints, such as a preview.
func readNextCheckpoint(ctx context.Context, s state, r *http.Request) (*nextCheckpoint, error) {
	list, err := s.node.client.NextCheckpoints(ctx)
	for _, c := range list {
		if c.Project == r.PathValue("name") {
			return &nextCheckpoint{c, backup.CheckpointGaps(c), backup.CheckpointLimits}, nil
		}
	}
	return nil, err
}

// entryServices returns the services at which requests enter a project: those with routes, else those with published
// ports, else all. The calls that they make to the others are part of the same requests. projects.js has the same rule.
func entryServices(services []api.ServiceStatus) []api.ServiceStatus {
	var routed, published []api.ServiceStatus
	for _, s := range services {
		if !s.Private {
			routed = append(routed, s)
		} else if len(s.Ports) > 0 {
			published = append(published, s)
		}
	}

	if len(routed) > 0 {
		return routed
	}
	if len(published) > 0 {
		return published
	}
	return services
}

// readTraffic adds up the requests and errors of a project's entry services. It takes the query of /v1/stats/history.
func readTraffic(ctx context.Context, s state, r *http.Request) (api.StatsHistory, error) {
	services := entryServices(s.projectServices(r.PathValue("name")))
	histories := make([]api.StatsHistory, len(services))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxParallelHistories)

	for i, service := range services {
		query := r.URL.Query()
		query.Set("service", service.Name)

		group.Go(func() error {
			body, err := s.node.client.Get(ctx, "/v1/stats/history?"+query.Encode())
			if errors.Is(err, fsm.ErrNoSuchService) {
				return nil // it has just been removed
			}
			if err != nil {
				return err
			}
			return json.Unmarshal(body, &histories[i])
		})
	}

	err := group.Wait()
	return sumTraffic(histories), err
}

// sumTraffic keeps only the times that all histories have: they were read one after the other, so their ends differ.
func sumTraffic(histories []api.StatsHistory) api.StatsHistory {
	sum := api.StatsHistory{Points: []api.StatsPoint{}}
	histories = slices.DeleteFunc(histories, func(h api.StatsHistory) bool { return len(h.Points) == 0 })

	byTime := map[int64][]api.StatsPoint{}
	for _, h := range histories {
		sum.StepMS = h.StepMS
		for _, node := range h.Missing {
			if !slices.Contains(sum.Missing, node) {
				sum.Missing = append(sum.Missing, node)
			}
		}

		for _, point := range h.Points {
			at := point.At.Unix()
			byTime[at] = append(byTime[at], point)
			if len(byTime[at]) == len(histories) {
				sum.Points = append(sum.Points, sumPoints(byTime[at]))
			}
		}
	}

	return sum
}

// sumPoints has no percentiles, because those cannot be added up.
func sumPoints(points []api.StatsPoint) (sum api.StatsPoint) {
	var traffic api.Traffic
	for _, point := range points {
		sum.At = point.At
		sum.Nodes = max(sum.Nodes, point.Nodes)
		if point.Traffic != nil {
			traffic.RequestRate += point.Traffic.RequestRate
			traffic.ErrorRate += point.Traffic.ErrorRate
			sum.Traffic = &traffic
		}
	}
	return sum
}
