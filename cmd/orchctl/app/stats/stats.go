// Package stats has the commands that show the traffic and the resource usage of services and nodes,
// and the requests that the proxies have recorded.
package stats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm/appspec"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

type invocation struct{ selection.Invocation }

const (
	statsRefreshInterval = time.Second
	followStatsWindow    = 5 * time.Second
	clearScreen          = "\x1b[H\x1b[J"
	trafficHeader        = "REQUESTS\tREQ/S\t5XX\tP50\tP95\tP99"
	noServices           = "(no services: create one with 'orchctl apply -f FILE')"
)

// Stats returns 'orchctl stats'.
func (a Commands) Stats() *cobra.Command {
	var q api.StatsQuery
	var follow bool
	var period cli.TimeRange

	cmd := &cobra.Command{
		Use: "stats [SERVICE]", Short: "Show requests, errors, latency, CPU and memory", Args: cobra.MaximumNArgs(1), SuggestFor: []string{"top"},
		Long: `Show requests, errors, latency, CPU and memory for each service and node, or for one service
and its containers.

  HEALTHY    healthy and desired containers
  REQUESTS   requests and TCP connections that ended within the window; a node counts those
             that its proxy received
  REQ/S      requests per second; for a container, over the last 5 seconds
  5XX        responses with a server error within the window
  P50-P99    estimated latency percentiles; a TCP service has none
  CPU        in cores; for a node, that of the whole machine, like MEMORY
  DISK       the file system of the node's data directory

A dash means that nothing was measured. With --follow, JSON output has one object per line.

With --since it shows a period of the last 30 days: its totals, a chart, and its worst minute, or its
worst hour if it began more than two days ago.`,
		Example: "  orchctl stats\n  orchctl stats acts --follow\n  orchctl stats acts --since 12h\n" +
			"  orchctl stats --window 5m -o json | jq .cluster.traffic",
	}

	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "Refresh every second, with a default window of 5s")
	cmd.Flags().DurationVar(&q.Window, "window", time.Minute, "Count the requests of this period, up to 5m")
	cmd.Flags().StringVar(&period.Since, "since", "", "Show the period since this `time`: 12h, 30d, yesterday, 14:30")
	cmd.Flags().StringVar(&period.Until, "until", "", "End the period at this `time`; a date includes that day")

	return selection.Bind(cmd, a.Session, selection.Rule{Args: 1}, func(a invocation, args []string) error {
		if q.Window < time.Second || q.Window > stats.FineRange || q.Window%time.Second != 0 {
			return fmt.Errorf("invalid --window %s: expected whole seconds from 1s to %s", appspec.FormatDuration(q.Window), appspec.FormatDuration(stats.FineRange))
		}

		if len(args) > 0 {
			q.Service = args[0]
		}

		switch {
		case period.Since != "" && (follow || cmd.Flags().Changed("window")):
			return errors.New("--since shows a past period, so it cannot be combined with --follow or --window")
		case period.Since != "":
			return a.showPeriod(cmd, q.Service, period)
		case period.Until != "":
			return errors.New("--until needs --since, which is the start of the period")
		}

		if follow && !cmd.Flags().Changed("window") {
			q.Window = followStatsWindow
		}

		if follow {
			return a.followStats(cmd, q)
		}

		s, err := a.fetchStats(cmd, q)
		if err != nil {
			return err
		}

		return a.printStats(s, q)
	})
}

// fetchStats chooses a node each time, so that --follow continues when one is lost.
func (a invocation) fetchStats(cmd *cobra.Command, q api.StatsQuery) (s api.Stats, err error) {
	err = a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
		s, err = c.Stats(ctx, q)
		return err
	})
	s.Services = slices.DeleteFunc(s.Services, func(v api.ServiceStats) bool { return a.Project.HidesService(v.Name) })
	s.Containers = slices.DeleteFunc(s.Containers, func(c api.ContainerStats) bool {
		return a.Project.HidesService(c.Service)
	})
	return s, err
}

// followStats prints the figures until it is interrupted. Once it has printed some, it ends early
// only if a node refuses the query.
func (a invocation) followStats(cmd *cobra.Command, q api.StatsQuery) error {
	separator := "\n"
	if cli.IsTerminal(a.Stdout) {
		separator = clearScreen
	}

	tick := time.NewTicker(statsRefreshInterval)
	defer tick.Stop()

	for first := true; ; first = false {
		s, err := a.fetchStats(cmd, q)
		_, refused := errors.AsType[*api.Error](err)
		switch {
		case cmd.Context().Err() != nil:
			return nil
		case err != nil && (first || refused):
			return err
		case err != nil:
			_, err = fmt.Fprintf(cmd.ErrOrStderr(), "retrying: %v\n", err)
		case a.Output == "json":
			err = json.NewEncoder(a.Stdout).Encode(s)
		default:
			fmt.Fprint(a.Stdout, separator)
			err = a.printStats(s, q)
		}
		if err != nil {
			return err
		}

		select {
		case <-cmd.Context().Done():
			return nil
		case <-tick.C:
		}
	}
}

func (a invocation) printStats(s api.Stats, q api.StatsQuery) error {
	return a.Print(s, func(w io.Writer) {
		fmt.Fprintln(w, "SERVICE\tHEALTHY\t"+trafficHeader+"\tCPU\tMEMORY")
		for _, sv := range s.Services {
			cli.Fprintf(w, "%s\t%d/%d\t%s\t%s\n", sv.Name, sv.Replicas.Healthy, sv.Replicas.Desired, trafficCells(sv.Traffic), usageCells(sv.Usage))
		}

		if len(s.Services) == 0 {
			fmt.Fprintln(w, noServices)
		}

		if q.Service == "" {
			writeNodes(w, s.Nodes)
		} else {
			fmt.Fprintln(w, "\nCONTAINER\tNODE\tREQ/S\tCPU\tMEMORY")
			for _, c := range s.Containers {
				cli.Fprintf(w, "%s/%d\t%s\t%.1f\t%s\n", c.Service, c.Number, cli.OrDash(c.Node), c.RequestRate, usageCells(c.Usage))
			}
		}

		window := appspec.FormatDuration(time.Duration(s.WindowMS) * time.Millisecond)
		cli.Fprintf(w, "\nrequests of the %s before %s\n", window, s.At.Local().Format(time.TimeOnly))
		for _, m := range s.Missing {
			cli.Fprintf(w, "the share of %s is missing or incomplete: %s\n", m.Node, m.Reason)
		}
	})
}

func writeNodes(w io.Writer, nodes []api.NodeStats) {
	fmt.Fprintln(w, "\nNODE\t"+trafficHeader+"\tCPU\tMEMORY\tDISK")
	for _, n := range nodes {
		cli.Fprintf(w, "%s\t%s\t%s\n", n.ID, trafficCells(n.Traffic), machineCells(n.Usage, n.Capacity))
	}
}

func trafficCells(t *api.Traffic) cli.Cells {
	if t == nil {
		return "-\t-\t-\t-\t-\t-"
	}
	return cli.Sprintf("%d\t%.1f\t%d\t%s\t%s\t%s",
		t.Requests, t.RequestRate, t.Errors, formatPercentile(t.P50MS), formatPercentile(t.P95MS), formatPercentile(t.P99MS))
}

func formatPercentile(ms float64) string {
	isOlderBound := math.Abs(ms-stats.MaxLatency.Seconds()*1000) < 0.001 // where the samples of earlier releases end
	switch {
	case ms == 0:
		return "-"
	case isOlderBound || ms >= float64(stats.LongestLatency.Milliseconds()):
		return ">" + formatMS(ms)
	}
	return formatMS(ms)
}

func formatMS(ms float64) string {
	switch {
	case ms < 10:
		return fmt.Sprintf("%.1fms", ms)
	case ms < 1000:
		return fmt.Sprintf("%.0fms", ms)
	}
	return fmt.Sprintf("%.1fs", ms/1000)
}

func usageCells(u *api.Usage) cli.Cells {
	if u == nil {
		return "-\t-"
	}
	return cli.Sprintf("%.2f\t%s", u.CPU, binarySize(u.MemoryBytes))
}

func machineCells(used, capacity *api.Usage) cli.Cells {
	if used == nil || capacity == nil {
		return "-\t-\t-"
	}
	return cli.Sprintf("%.2f/%.0f\t%s/%s\t%s/%s", used.CPU, capacity.CPU,
		binarySize(used.MemoryBytes), binarySize(capacity.MemoryBytes), binarySize(used.DiskBytes), binarySize(capacity.DiskBytes))
}

func binarySize(n uint64) string {
	return units.CustomSize("%.1f%s", float64(n), 1024, []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"})
}
