package stats

import (
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
)

func TestStatsTables(t *testing.T) {
	f := api.Figures{
		Traffic:  &api.Traffic{Requests: 90, Errors: 3, RequestRate: 1.5, P50MS: 0.81, P95MS: 12000, P99MS: 137438.953},
		Usage:    &api.Usage{CPU: 0.25, MemoryBytes: 3 << 20, DiskBytes: 1 << 30},
		Replicas: &api.Replicas{Healthy: 1, Desired: 2},
	}
	s := api.Stats{
		WindowMS:   7000,
		Services:   []api.ServiceStats{{Name: "web", Figures: f}},
		Nodes:      []api.NodeStats{{ID: "n1", Figures: f, Capacity: &api.Usage{CPU: 2, MemoryBytes: 1 << 30, DiskBytes: 1 << 40}}, {ID: "n2"}},
		Containers: []api.ContainerStats{{Service: "web", Number: 1, Node: "n2", RequestRate: 2}},
		Missing:    []api.MissingNode{{Node: "n2", Reason: "it is dead"}},
	}
	for service, lines := range map[string][]string{
		"":    {"0.25/2 3.0MiB/1.0GiB 1.0GiB/1.0TiB", "n2 - - - - - - - - -", "n2 is missing or incomplete: it is dead"},
		"web": {"web 1/2 90 1.5 3 0.8ms 12.0s >137.4s 0.25 3.0MiB", "web/1 n2 2.0 - -", "of the 7s before"},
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

func TestChartKeepsPeaksAndTellsGapsFromZeros(t *testing.T) {
	long := make(chartLine, 720)
	long[719] = 1
	for _, c := range []struct {
		line  chartLine
		limit float64
		want  string
	}{
		{chartLine{0, noFigure, 4}, 0,
			strings.Repeat("_", 20) + strings.Repeat(" ", 20) + strings.Repeat("█", 20) + "\tmax x"},
		{chartLine{4}, 8, strings.Repeat("▄", 60) + "\tmax x"},
		{chartLine{noFigure}, 0, strings.Repeat(" ", 60) + "\t-"},
		{long, 0, strings.Repeat("_", 59) + "█\tmax x"},
	} {
		var out strings.Builder
		if c.line.write(&out, "a", c.limit, "x"); out.String() != "a\t"+c.want+"\n" {
			t.Errorf("line = %q, want %q", &out, c.want)
		}
	}
}

func TestPercentileAtTheEndOfAHistogramIsALowerBound(t *testing.T) {
	for ms, want := range map[float64]string{4294.9673: ">4.3s", 4300: "4.3s", 137438.9535: ">137.4s"} {
		if got := formatPercentile(ms); got != want {
			t.Errorf("formatPercentile(%v) = %q, want %q", ms, got, want)
		}
	}
}
