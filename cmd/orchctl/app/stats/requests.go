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
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
)

const maxGroupRows = 50

// Requests returns 'orchctl requests'.
func (a Commands) Requests() *cobra.Command {
	var q api.RequestQuery
	var period cli.TimeRange
	var each bool
	var tail int

	cmd := &cobra.Command{
		Use: "requests [SERVICE…]", Short: "Show the requests that failed, were slow or were refused",
		Long: `Show the requests that failed, or whose response header took over a second or longer than
alert.p95, grouped by path. Those that orch itself refused or cut follow. If an error is orch's own,
REASON names the rule or the setting. Nodes keep the requests as long as logs, for 7 days by default.

Without a name it shows the whole project. If no project is chosen, as with -p '', it shows all
services, and under no_service the requests that matched no route.

Paths have no query, and :id in place of numbers, IDs and tokens. In a flood, one line of --each
stands for COUNT similar requests. With -o wide, --each also shows the client and the X-Request-Id.`,
		Example: `  orchctl requests web
  orchctl requests -p shop --slow --since 12h
  orchctl requests web --failed --each --since 03:10 --until 03:15
  orchctl requests web --tail 10000 -o wide | grep REQUEST_ID`,
	}

	f := cmd.Flags()
	f.StringVar(&period.Since, "since", "",
		"Show requests since this `time`: 10m, 2d, yesterday, 14:30 (default 1h before the end)")
	f.StringVar(&period.Until, "until", "", "Only show requests before this `time`; a date includes that day")
	f.BoolVar(&q.Failed, "failed", false, "Only show requests that failed with a 5xx status")
	f.BoolVar(&q.Slow, "slow", false, "Only show slow requests")
	f.BoolVar(&each, "each", false, "List the latest requests instead of groups")
	f.IntVarP(&tail, "tail", "n", 100, "Number of requests to list; implies --each")

	rule := selection.Rule{Args: selection.AllArgs, Removed: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) (err error) {
		now := time.Now()
		q.Since, q.Until, err = period.Parse(now)
		switch {
		case err != nil:
			return err
		case q.Failed && q.Slow:
			return errors.New("--failed cannot be combined with --slow: leave both out to see all kinds")
		case tail < 1 || tail > api.MaxLogTail:
			return fmt.Errorf("invalid --tail %d: expected 1 to %d", tail, api.MaxLogTail)
		case period.Since == "":
			q.Since = slices.MinFunc([]time.Time{cmp.Or(q.Until, now), now}, time.Time.Compare).Add(-time.Hour)
		}

		q.Services = args
		if each || f.Changed("tail") {
			q.Each = tail
		}

		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error { return a.showRequests(ctx, c, q) })
	})
}

// projectOrNone returns the project for a command without names. Rule.Whole would refuse to run without one.
func (a invocation) projectOrNone(ctx context.Context, c *api.Client) (selection.Project, error) {
	if _, given := a.ExplicitProject(); given {
		return a.Project, nil
	}

	project, err := selection.Choose(ctx, a.Session, c)
	if err != nil {
		return project, err
	}
	if project.Name != "" || project.File.Fault != nil {
		return project, project.Require()
	}
	return project, nil
}

// showRequests fails after its output if some requests could not be read.
func (a invocation) showRequests(ctx context.Context, c *api.Client, q api.RequestQuery) (err error) {
	if len(q.Services) == 0 {
		if a.Project, err = a.projectOrNone(ctx, c); err != nil {
			return err
		}
	}

	if a.Project.Strict || len(q.Services) == 0 || a.AbsentService != nil {
		q.Project = a.Project.Name
	}

	r, err := c.Requests(ctx, q)
	if errors.Is(err, fsm.ErrNoSuchService) {
		return cmp.Or(a.AbsentService, err)
	}
	if a.AbsentService != nil && errors.Is(err, fsm.ErrLevel) {
		return a.AbsentService // until its upgrade is finished, the cluster cannot look for a removed service
	}
	if err != nil {
		return explainLevel("'orchctl requests'", err)
	}

	err = a.Print(r, func(w io.Writer) {
		switch {
		case r.Count == 0:
			fmt.Fprintln(w, noRequests(q))
		case q.Each > 0:
			writeRequests(w, r, cli.TableWidth(a.Wide))
		default:
			writeRequestGroups(w, r.Groups)
		}
	})

	for _, e := range r.Notices {
		if e.Notice == api.LogIncomplete {
			err = errors.Join(err, fmt.Errorf("the requests are incomplete: %s", cli.OneLine(e.Line)))
		} else if e.Line != "" {
			fmt.Fprintln(a.Stderr, "warning:", cli.OneLine(e.Line))
		}
	}

	return err
}

func noRequests(q api.RequestQuery) string {
	kind := "failed, slow or refused"
	if q.Failed {
		kind = "failed"
	} else if q.Slow {
		kind = "slow"
	}
	text := "no " + kind + " requests were recorded"
	if q.Project != "" {
		text += " in project " + q.Project
	}
	if !q.Since.IsZero() {
		text += " since " + cli.FormatTime(q.Since)
	}
	if !q.Until.IsZero() {
		text += " until " + cli.FormatTime(q.Until)
	}
	return text
}

// reasonColumn is the last column of a table. It is left out unless a row has a reason.
type reasonColumn struct{ shown bool }

func (c reasonColumn) cell(text string) string {
	if !c.shown {
		return ""
	}
	return "\t" + cli.OrDash(cli.OneLine(text))
}

// shownGroups returns the first groups, and as many refusals after them, because refusals come last.
func shownGroups(groups []api.RequestGroup) (rows []api.RequestGroup) {
	for i, g := range groups {
		if i < maxGroupRows || (g.Refusal && len(rows) < 2*maxGroupRows) {
			rows = append(rows, g)
		}
	}
	return rows
}

func writeRequestGroups(w io.Writer, groups []api.RequestGroup) {
	rows := shownGroups(groups)
	reasons := reasonColumn{slices.ContainsFunc(rows, func(g api.RequestGroup) bool { return g.Reason != "" })}

	fmt.Fprintln(w, "SERVICE\tCOUNT\tMEDIAN\tWORST\tLAST\tSTATUS\tMETHOD\tPATH"+reasons.cell("REASON"))
	for _, g := range rows {
		cli.Fprintf(w, "%s\t%d\t%s\t%s\t%s\t%d\t%s\t%s", g.Service, g.Count, formatMS(g.MedianMS),
			formatMS(g.WorstMS), cli.FormatTime(g.Last), g.Status, cli.OrDash(g.Method), cli.OrDash(g.Host+g.Path))
		fmt.Fprintln(w, reasons.cell(g.Reason))
	}

	if more := len(groups) - len(rows); more > 0 {
		fmt.Fprintf(w, "(%s: -o json has all)\n", cli.Plural(more, "more group"))
	}
}

func writeRequests(w io.Writer, report api.RequestReport, wide cli.TableWidth) {
	hasReason := func(r api.RecordedRequest) bool { return r.Reason != "" }
	reasons := reasonColumn{slices.ContainsFunc(report.Requests, hasReason)}

	header := "TIME\tCONTAINER\tREVISION\tMETHOD\tHOST\tPATH\tSTATUS\tDURATION\tCOUNT"
	if wide {
		header += "\tCLIENT\tID"
	}
	fmt.Fprintln(w, header+reasons.cell("REASON"))

	var shown uint64
	for _, r := range report.Requests {
		container := r.Service + "/-"
		if r.Number > 0 {
			container = fmt.Sprintf("%s/%d", r.Service, r.Number)
		} else if r.Service == api.NoService {
			container = r.Service
		}

		revision := "-"
		if r.Revision > 0 {
			revision = fmt.Sprint(r.Revision)
		}

		duration := formatMS(r.DurationMS)
		if r.WorstMS > r.DurationMS {
			duration += ".." + formatMS(r.WorstMS)
		}
		cli.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%d\t%s\t%d", cli.FormatTime(r.At), container, revision,
			cli.OrDash(r.Method), cli.OrDash(r.Host), cli.OrDash(r.Path), r.Status, duration, r.Count)
		if wide {
			cli.Fprintf(w, "\t%s\t%s", cli.OrDash(r.Client), cli.OrDash(r.ID))
		}
		fmt.Fprintln(w, reasons.cell(r.Reason))
		shown += r.Count
	}

	if shown < report.Count {
		fmt.Fprintf(w, "(the latest %d of %d requests: see more with --tail or --until)\n", shown, report.Count)
	}
}
