package service

import (
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/cmd/orchctl/internal/selection"
)

func TestStatsTables(t *testing.T) {
	f := api.Figures{
		Traffic:  &api.Traffic{Requests: 90, Errors: 3, RequestRate: 1.5, P50MS: 0.81, P95MS: 100.6, P99MS: 4294.9673},
		Usage:    &api.Usage{CPU: 0.25, MemoryBytes: 3 << 20, DiskBytes: 1 << 30},
		Replicas: &api.Replicas{Healthy: 1, Desired: 2},
	}
	s := api.Stats{
		Services:   []api.ServiceStats{{Name: "web", Figures: f}},
		Nodes:      []api.NodeStats{{ID: "n1", Figures: f, Capacity: &api.Usage{CPU: 2, MemoryBytes: 1 << 30, DiskBytes: 1 << 40}}, {ID: "n2"}},
		Containers: []api.ContainerStats{{Service: "web", Number: 1, Node: "n2", RequestRate: 2}},
		Missing:    []api.MissingNode{{Node: "n2", Reason: "it is dead"}},
	}
	for service, lines := range map[string][]string{
		"":    {"0.25/2 3.0MiB/1.0GiB 1.0GiB/1.0TiB", "n2 - - - - - - - - -", "n2 is not included: it is dead"},
		"web": {"web 1/2 90 1.5 3 0.8ms 101ms >4.3s 0.25 3.0MiB", "web/1 n2 2.0 - -"},
	} {
		var out strings.Builder
		err := invocation{selection.Invocation{Session: &cli.Session{Stdout: &out}}}.printStats(s,
			api.StatsQuery{Service: service, Window: time.Minute})
		for _, want := range lines {
			if err != nil || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
				t.Errorf("got %v and\n%s\nwant %q", err, &out, want)
			}
		}
	}
}
