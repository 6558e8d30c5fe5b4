// Package job implements 'orchctl job', which lists the jobs of services, runs one, and shows its output.
package job

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

type invocation struct{ selection.Invocation }

// Job returns 'orchctl job'.
func (a Commands) Job() *cobra.Command {
	return cli.ParentCommand("job", "Manage scheduled jobs (ls, run, logs)",
		a.listJobsCommand(), a.runJobCommand(), a.jobLogsCommand())
}

func (a Commands) listJobsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls [SERVICE]", Aliases: []string{"list"}, Short: "List jobs with their next and last runs", Args: cobra.MaximumNArgs(1),
		Long:    "List jobs with their next and last runs. Times are shown in each job's time zone.",
		Example: "  orchctl job ls\n  orchctl job ls shop -o json",
	}
	return selection.Bind(cmd, a.Session, selection.Rule{Args: 1}, func(a invocation, args []string) error {
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			jobs, err := c.Jobs(ctx, strings.Join(args, ""))
			if err != nil {
				return err
			}
			jobs = slices.DeleteFunc(jobs, func(j api.JobInfo) bool { return a.Project.HidesService(j.Service) })
			return a.Print(jobs, func(w io.Writer) { jobTable(w, jobs) })
		})
	})
}

func jobTable(w io.Writer, jobs []api.JobInfo) {
	fmt.Fprintln(w, "JOB\tSCHEDULE\tZONE\tNEXT RUN\tLAST RUN\tRESULT\tDURATION")
	for _, j := range jobs {
		next, last := formatJobTime(j, j.Next), api.JobRunInfo{}
		switch {
		case j.Stopped:
			next = "service stopped"
		case j.Request != "":
			next = "requested"
		case j.Suspended:
			next = "suspended"
		}
		if len(j.Runs) > 0 {
			last = j.Runs[len(j.Runs)-1]
		}
		cli.Fprintf(w, "%s/%s\t%s\t%s\t%s\t%s\t%s\t%s\n", j.Service, j.Name, strings.Join(strings.Fields(j.Schedule), " "), j.Timezone,
			next, formatJobTime(j, last.Started), cli.OrDash(string(last.Status)), runDuration(last))
	}
}

// formatJobTime formats a time in the job's zone, so that it can be compared with the schedule.
func formatJobTime(j api.JobInfo, t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	zone, err := time.LoadLocation(j.Timezone)
	if err != nil {
		return t.Format(time.RFC3339)
	}
	return t.In(zone).Format(time.DateTime)
}

func runDuration(run api.JobRunInfo) string {
	d := time.Duration(run.DurationMS) * time.Millisecond
	switch {
	case run.ID == 0 || run.Status.Active() || run.Status == fsm.JobLost:
		return "-"
	case d < 10*time.Second:
		return d.Round(100 * time.Millisecond).String()
	}
	return appspec.FormatDuration(d.Round(time.Second))
}

// describeRun returns the state of a run, such as "failed on n2: exit code 1".
func describeRun(run api.JobRunInfo) string {
	return strings.TrimSuffix(fmt.Sprintf("%s on %s: %s", run.Status, run.Node, run.Reason), ": ")
}

func parseJobName(arg string) (service, job string, err error) {
	service, job, _ = strings.Cut(arg, "/")
	if service == "" || job == "" {
		return "", "", fmt.Errorf("invalid job %q: expected SERVICE/JOB, as 'orchctl job ls' shows it", arg)
	}
	return service, job, nil
}

func findJob(jobs []api.JobInfo, service, job string) (api.JobInfo, error) {
	i := slices.IndexFunc(jobs, func(j api.JobInfo) bool { return j.Name == job })
	if i < 0 {
		return api.JobInfo{}, fmt.Errorf("service %s has no job %q; run 'orchctl job ls' to list jobs", service, job)
	}
	return jobs[i], nil
}

func (a Commands) runJobCommand() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "run SERVICE/JOB", Short: "Run a job now", Args: cobra.ExactArgs(1),
		Long: `Run a job now, in addition to its schedule, and wait for the result. The exit code is 0
only if the run succeeds. A job that is already running is not started again.`,
		Example: "  orchctl job run shop/backup\n  orchctl job run shop/backup --wait 0",
	}
	await.AddFlag(cmd, &wait, time.Hour, "the run has ended")

	rule := selection.Rule{Kind: selection.Jobs, Args: 1, Changes: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		service, job, err := parseJobName(args[0])
		if err != nil {
			return err
		}

		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			request, err := c.RunJob(ctx, service, job)
			if err != nil {
				return err
			}
			if wait == 0 {
				return a.PrintResult(request, "a run of job %s is requested; watch it with 'orchctl job logs -f %[1]s'", args[0])
			}

			run, err := a.waitForRun(cmd, c, service, job, request.Request, wait)
			if err != nil {
				return fmt.Errorf("job %s has not finished: %w", args[0], err)
			}
			if run.Status != fsm.JobSucceeded {
				return fmt.Errorf("job %s: %s; see 'orchctl job logs %[1]s'", args[0], describeRun(run))
			}
			return a.PrintResult(run, "job %s succeeded on %s in %s", args[0], run.Node, runDuration(run))
		})
	})
}

// waitForRun waits until the run for a request has ended.
func (a invocation) waitForRun(
	cmd *cobra.Command, c *api.Client, service, job, request string, limit time.Duration,
) (run api.JobRunInfo, err error) {
	fetch := func(c *api.Client, ctx context.Context) ([]api.JobInfo, error) { return c.Jobs(ctx, service) }
	err = await.Poll(cmd.Context(), a.Session, c, limit, fetch, func(jobs []api.JobInfo) (string, error) {
		j, err := findJob(jobs, service, job)
		i := slices.IndexFunc(j.Runs, func(r api.JobRunInfo) bool { return r.Request == request })
		switch {
		case err != nil:
			return "", err
		case i < 0 && j.Stopped:
			return "", errors.New("its service was stopped; the run starts when the service does")
		case i < 0 && j.Request != request:
			return "", errors.New("the request is gone, because the job was removed or later runs have replaced its result")
		case i < 0:
			return "it has not started; 'orchctl status' shows why", nil
		}

		if run = j.Runs[i]; run.Status.Active() {
			return "it is " + describeRun(run), nil
		}

		return "", nil
	})

	return run, err
}

func (a Commands) jobLogsCommand() *cobra.Command {
	var q api.JobLogQuery
	cmd := &cobra.Command{
		Use: "logs SERVICE/JOB", Short: "Show the output of a job's last runs", Args: cobra.ExactArgs(1),
		Example: "  orchctl job logs shop/backup\n  orchctl job logs shop/backup -f",
	}
	cmd.Flags().BoolVarP(&q.Follow, "follow", "f", false, "Follow the output of the current run until it ends")
	cmd.Flags().IntVar(&q.Tail, "tail", 100, "Number of lines to show from the end of each run (0 for all that are kept)")

	rule := selection.Rule{Kind: selection.Jobs, Args: 1}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) (err error) {
		if q.Service, q.Job, err = parseJobName(args[0]); err != nil {
			return err
		}

		return a.WithClient(cmd, func(_ context.Context, c *api.Client) error {
			j, err := a.fetchJob(cmd.Context(), c, q)
			if err != nil {
				return err
			}
			if len(j.Runs) == 0 {
				fmt.Fprintf(a.Stderr, "job %s has not run yet\n", args[0])
			}

			var errs []error
			for _, run := range j.Runs {
				if err := a.printRunOutput(cmd.Context(), c, q, j, run); err != nil {
					errs = append(errs, fmt.Errorf("output of the run of %s on %s: %w", formatJobTime(j, run.Started), run.Node, err))
				}
			}

			return errors.Join(errs...)
		})
	})
}

// fetchJob returns the job of a query. To follow a requested run, it waits until that is assigned.
func (a invocation) fetchJob(ctx context.Context, c *api.Client, q api.JobLogQuery) (api.JobInfo, error) {
	for progress := await.NewProgress(a.Session); ; progress.Show("the requested run has not started yet") {
		attempt, cancel := context.WithTimeout(ctx, a.Timeout)
		jobs, err := c.Jobs(attempt, q.Service)
		cancel()
		if err != nil {
			return api.JobInfo{}, err
		}
		if j, err := findJob(jobs, q.Service, q.Job); err != nil || !q.Follow || j.Request == "" || j.Stopped {
			return j, err
		}
		if err := await.Sleep(ctx, await.PollInterval); err != nil {
			return api.JobInfo{}, err
		}
	}
}

// jobLogLine is a line of a run's output as JSON.
type jobLogLine struct {
	At   time.Time `json:"at,omitzero"`
	Run  uint64    `json:"run"`
	Line string    `json:"line"`
}

func (a invocation) printRunOutput(
	ctx context.Context, c *api.Client, q api.JobLogQuery, j api.JobInfo, run api.JobRunInfo,
) error {
	q.Run = run.ID
	q.Follow = q.Follow && run.Status.Active()
	q.Times = a.Output == "json"

	if !q.Follow {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, a.Timeout)
		defer cancel()
	}

	out := a.Stdout
	if q.Times {
		out = &cli.LineWriter{Each: func(line []byte) error {
			at, text := cli.CutTimestamp(string(line))
			return a.PrintJSONLine(jobLogLine{at, run.ID, text})
		}}
	} else {
		fmt.Fprintf(out, "--- run of %s %s, %s\n", formatJobTime(j, run.Started), j.Timezone, describeRun(run))
	}

	err := c.JobLogs(ctx, q, out)
	if err == nil && !q.Follow {
		return ctx.Err() // a stream that is cut off ends without an error
	}

	return err
}
