package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/lib/batch"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
)

// logOptions are the flags of logs that are not part of the search.
type logOptions struct {
	cli.TimeRange
	number               int
	previous, timestamps bool
}

// Logs returns 'orchctl logs'.
func (a Commands) Logs() *cobra.Command {
	var search api.LogSearch
	var o logOptions
	cmd := &cobra.Command{
		Use: "logs [SERVICE[/NUMBER]…]", Short: "Show the logs of services or a project, from all nodes",
		Long: `Show the output of services, of single containers, or of a whole project, merged by time.

It includes containers that have been replaced or removed, whose output their nodes keep for 7 days
by default. SERVICE/before is only the before command, and SERVICE/JOB the runs of a job.

It shows the last 100 lines of each replica, or with --since, --until or --grep all that match.`,
		Example: `  orchctl logs web worker -f
  orchctl logs web/1 -n 20 -t
  orchctl logs -p shop --since 2d --grep '(?i)error|panic'
  orchctl logs web --since '2026-03-01 14:00' --until '2026-03-01 14:30'
  orchctl logs web --previous    # why did it die?`,
	}

	f := cmd.Flags()
	f.BoolVarP(&search.Follow, "follow", "f", false, "Follow log output, including containers that start later")
	f.StringVar(&o.Since, "since", "", "Only show lines since this `time`: 10m, 2d, yesterday, 2026-03-01, 14:30, or a date with a time")
	f.StringVar(&o.Until, "until", "", "Only show lines before this `time`; a date includes that day")
	f.StringVar(&search.Grep, "grep", "", "Only show lines that match this regular `expression`; (?i) ignores case")
	search.Tail = 100
	f.VarP((*lineCount)(&search.Tail), "tail", "n", "Number of lines to show from the end of each replica's log (0 or all for all)")
	f.BoolVarP(&o.timestamps, "timestamps", "t", false, "Show the time of each line")
	f.IntVar(&o.number, "number", 0, "Only show the container with this number (default all)")
	f.BoolVar(&o.previous, "previous", false, "Show the last output and exit reason of crashed containers")

	rule := selection.Rule{Args: selection.AllArgs, Whole: true, Removed: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		search.Sources = args
		if err := o.complete(&search, cmd.Flags().Changed("tail")); err != nil {
			return err
		}
		return a.WithClient(cmd, func(_ context.Context, c *api.Client) error { return a.showLogs(cmd, c, search, o) })
	})
}

// lineCount is the value of --tail, which may be "all" as in Docker.
type lineCount int

func (n *lineCount) Type() string   { return "int" }
func (n *lineCount) String() string { return strconv.Itoa(int(*n)) }

func (n *lineCount) Set(text string) error {
	count, err := strconv.ParseInt(text, 0, 0)
	*n = lineCount(count)
	if text != "all" && (err != nil || count < 0) {
		return errors.New("expected a number of lines, or all")
	}
	return nil
}

// complete checks the flags, and adds them to the search.
func (o logOptions) complete(search *api.LogSearch, hasTail bool) (err error) {
	if search.Since, search.Until, err = o.Parse(time.Now()); err != nil {
		return err
	}

	isFiltered := !search.Since.IsZero() || !search.Until.IsZero() || search.Grep != ""
	switch {
	case o.previous && (search.Follow || isFiltered || o.timestamps):
		return errors.New("--previous shows exited containers and cannot be combined with -f, -t, --since, --until or --grep: leave it out, because logs has their output too")
	case search.Follow && !search.Until.IsZero():
		return errors.New("-f never ends, so it cannot be combined with --until")
	case o.number < 0:
		return fmt.Errorf("--number %d: expected the number of a container, from 1", o.number)
	case isFiltered && !hasTail:
		search.Tail = 0
	}

	if o.number == 0 {
		return nil
	}

	suffix := "/" + strconv.Itoa(o.number)
	for i, source := range search.Sources {
		if !strings.Contains(source, "/") {
			search.Sources[i] += suffix
		} else if !strings.HasSuffix(source, suffix) {
			return fmt.Errorf("--number %d contradicts %s: leave one of them out", o.number, source)
		}
	}

	return nil
}

func (a invocation) showLogs(cmd *cobra.Command, c *api.Client, search api.LogSearch, o logOptions) error {
	needsSearch := search.Grep != "" || !search.Until.IsZero()
	if search.Tail > api.MaxLogTail && !needsSearch && !o.previous {
		fmt.Fprintf(a.Stderr, "warning: --tail above %d leaves out removed containers; use --tail 0 for all lines\n", api.MaxLogTail)
	} else if !o.previous {
		err := a.searchLogs(cmd.Context(), c, search, o)
		if errors.Is(err, fsm.ErrNoSuchService) {
			return cmp.Or(a.AbsentService, err)
		}
		if !errors.Is(err, fsm.ErrLevel) {
			return err
		} else if needsSearch {
			return fmt.Errorf("--grep and --until need an upgraded cluster: %w", err)
		} else if !search.Since.IsZero() {
			fmt.Fprintln(a.Stderr, "warning: removed containers are left out until the cluster's upgrade is finished; see 'orchctl upgrade'")
		}
	}

	if a.AbsentService != nil {
		return a.AbsentService
	}

	return a.showCurrentLogs(cmd, c, search, o)
}

// searchLogs fails after the last line if some could not be read.
func (a invocation) searchLogs(ctx context.Context, c *api.Client, search api.LogSearch, o logOptions) error {
	if a.Project.Strict || len(search.Sources) == 0 || a.AbsentService != nil {
		search.Project = a.Project.Name
	}

	if err := search.Validate(); err != nil {
		return err
	}

	out := &logPrinter{out: batch.NewWriter(a.Stdout), asJSON: a.Output == "json", timestamps: o.timestamps}
	var failures []error
	show := func(e api.LogEntry) (err error) {
		switch {
		case e.Notice == "" && o.number > 0 && e.Number != o.number: // of a whole project
		case e.Notice == "":
			return out.print(e)
		case e.Notice == api.LogRevision && !out.asJSON: // each JSON line has its revision
			_, err = fmt.Fprintln(out.out, "orchd:", e.Line)
		case e.Notice == api.LogIncomplete && !search.Follow:
			failures = append(failures, fmt.Errorf("the logs are incomplete: %s", fsm.PlainText(e.Line)))
		case e.Notice != api.LogRevision && e.Line != "":
			err = out.out.Flush()
			fmt.Fprintln(a.Stderr, "warning:", fsm.PlainText(e.Line))
		}

		return err
	}

	if search.Follow {
		return a.followSearch(ctx, c, search, show, out.out.Flush)
	}

	err := c.SearchLogs(ctx, search, show)
	return errors.Join(append(failures, cmp.Or(err, out.out.Flush()))...)
}

// logPrinter prints the lines of a search in batches, because a write for each would take most of the time.
type logPrinter struct {
	out                *batch.Writer
	asJSON, timestamps bool
	line               []byte
}

func (p *logPrinter) print(e api.LogEntry) error {
	if e.Untimed {
		e.At = time.Time{}
	}
	if p.asJSON {
		return (&cli.Session{Stdout: p.out}).PrintJSONLine(e)
	}

	line := append(append(p.line[:0], e.Source()...), " | "...)
	if p.timestamps && !e.Untimed {
		line = e.At.Local().AppendFormat(line, "2006-01-02T15:04:05.000Z07:00 ")
	}
	p.line = append(append(line, e.Line...), '\n')

	_, err := p.out.Write(p.line)
	return err
}
