package stats

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// showPeriod is 'orchctl stats --since'.
func (a invocation) showPeriod(cmd *cobra.Command, service string, period cli.TimeRange) (err error) {
	q, now := api.StatsPeriodQuery{Service: service}, time.Now()
	if q.Since, q.Until, err = period.Parse(now); err != nil {
		return err
	} else if q.Since.IsZero() {
		return fmt.Errorf("invalid --since %.80q: expected the start of the period, such as 12h or 30d", period.Since)
	}

	if a.Project.Strict {
		q.Project = a.Project.Name
	}

	return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
		p, err := c.StatsPeriod(ctx, q)
		if err != nil {
			return explainLevel("--since", err)
		}

		if now.Sub(q.Since) > stats.Retention {
			fmt.Fprintln(a.Stderr, "warning: statistics are kept for 30 days; starting at", cli.FormatTime(p.Since))
		}

		return a.Print(p, func(w io.Writer) {
			writeTotals(w, p, service == "")
			if len(p.Services) > 0 && len(p.Points) > 0 {
				writeChart(w, p, service != "")
				writeWorstSteps(w, p, a.requestsCommand(service))
			}

			fmt.Fprintf(w, "\nfrom %s to %s; percentiles are estimates, and CPU and MEMORY in the tables are means\n",
				cli.FormatTime(p.Since), cli.FormatTime(p.Until))
			if len(p.Services) > 1 {
				fmt.Fprintln(w, "the chart adds up all services, so a busy one can hide a slow one: "+
					"name a service to see its own")
			}

			for _, m := range p.Missing {
				cli.Fprintf(w, "the share of %s is missing or incomplete: %s\n", m.Node, m.Reason)
			}
		})
	})
}

func explainLevel(feature string, err error) error {
	if errors.Is(err, fsm.ErrLevel) {
		return fmt.Errorf("%s needs an upgraded cluster (see 'orchctl upgrade'): %w", feature, err)
	}
	return err
}

func writeTotals(w io.Writer, p api.StatsPeriod, withNodes bool) {
	fmt.Fprintln(w, "SERVICE\t"+trafficHeader+"\tCPU\tMEMORY\tRESTARTS")
	for _, sv := range p.Services {
		cli.Fprintf(w, "%s\t%s\t%s\t%d\n", sv.Name, trafficCells(sv.Traffic), usageCells(sv.Usage), sv.Restarts)
	}
	if len(p.Services) == 0 {
		fmt.Fprintln(w, noServices)
	}
	if withNodes && len(p.Nodes) > 0 {
		writeNodes(w, p.Nodes)
	}
}

// requestsCommand returns the command that selects the same services as this one, in the same directory.
func (a invocation) requestsCommand(service string) string {
	command := "orchctl requests"
	if project, given := a.ExplicitProject(); given || service == "" {
		command += " -p " + cmp.Or(project, "''")
	}
	if service != "" {
		command += " " + service
	}
	return command
}

func stepName(p api.StatsPeriod) string {
	if p.StepMS >= time.Hour.Milliseconds() {
		return "hour"
	}
	return "minute"
}

// writeWorstSteps names the steps with the most failures and with the highest p95.
func writeWorstSteps(w io.Writer, p api.StatsPeriod, command string) {
	points := slices.DeleteFunc(slices.Clone(p.Points), func(p api.StatsPoint) bool { return p.Traffic == nil })
	if len(points) == 0 {
		return
	}

	write := func(at time.Time, what, figure, flag string) {
		const layout = "2006-01-02T15:04Z07:00" // the zone tells apart the hours that a change of the clocks repeats
		at, end := at.Local(), at.Local().Add(time.Duration(p.StepMS)*time.Millisecond)
		cli.Fprintf(w, "\nthe %s with the %s: %s (%s)\n", stepName(p), what, at.Format("2006-01-02 15:04"), figure)
		if flag != "" {
			cli.Fprintf(w, "  %s %s --since %s --until %s\n", command, flag, at.Format(layout), end.Format(layout))
		}
	}

	worst := slices.MaxFunc(points, func(a, b api.StatsPoint) int {
		return cmp.Compare(a.Traffic.Errors, b.Traffic.Errors)
	})
	if t := worst.Traffic; t.Errors > 0 {
		write(worst.At, "most failures", fmt.Sprintf("%d of %d requests", t.Errors, t.Requests), "--failed")
	}

	worst = slices.MaxFunc(points, func(a, b api.StatsPoint) int {
		return cmp.Compare(a.Traffic.P95MS, b.Traffic.P95MS)
	})

	if ms := worst.Traffic.P95MS; ms > 1000 {
		write(worst.At, "highest p95", formatPercentile(ms), "--slow")
	} else if ms > 0 { // such requests are not recorded
		write(worst.At, "highest p95", formatPercentile(ms), "")
	}
}
