package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"orch/agent/api"
	"orch/cmd/orchctl/logline"
)

func (a *app) logsCommand() *cobra.Command {
	var q api.LogQuery
	var previous bool
	var since time.Duration
	cmd := &cobra.Command{
		Use: "logs [SERVICE…]", Short: "Show the logs of services or a project, from all nodes",
		Example: "  orchctl logs acts -f --number 2\n  orchctl logs acts --since 10m\n  orchctl logs acts --previous    # why did it die?\n  orchctl logs -f -p shop-staging",
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, arg := range args {
				if service, number, ok := strings.Cut(arg, "/"); ok {
					if _, err := strconv.Atoi(number); err != nil {
						number = "N"
					}
					return fmt.Errorf("invalid service name %q: for the logs of one container, run 'orchctl logs %s --number %s'", arg, service, number)
				}
			}
			if since < 0 {
				return fmt.Errorf("--since %s: expected a positive duration, such as 10m", since)
			}
			if previous && (q.Follow || since > 0) {
				return errors.New("--previous shows exited containers and cannot be combined with -f or --since")
			}
			stages, err := a.stagesOf(cmd, args, "")
			if err != nil {
				return err
			}
			if since > 0 {
				q.Since = time.Now().Add(-since)
			}
			if q.Times = a.Output == "json" && !previous; q.Follow {
				return a.WithClient(cmd, func(_ context.Context, c *api.Client) error {
					return a.followLogs(cmd.Context(), c, q, slices.Concat(stages...))
				})
			}
			return a.forEachService(cmd, slices.Concat(stages...), func(_ context.Context, c *api.Client, name string) error {
				if q.Service = name; previous {
					return a.showCrashLogs(cmd.Context(), c, q)
				}
				return copyCompleteLogs(cmd.Context(), c, q, &lineWriter{each: a.printLogLine})
			})
		},
	}
	cmd.Flags().BoolVarP(&q.Follow, "follow", "f", false, "Follow log output, including containers that start later")
	cmd.Flags().IntVar(&q.Number, "number", 0, "Only show the container with this number (default all)")
	cmd.Flags().IntVar(&q.Tail, "tail", 100, "Number of lines to show from the end of each log (0 for all)")
	cmd.Flags().BoolVar(&previous, "previous", false, "Show the last output and exit reason of crashed containers")
	cmd.Flags().DurationVar(&since, "since", 0, "Only show logs newer than this duration, such as 10m")
	return cmd
}

func (a *app) printLogLine(line []byte) error {
	if a.Output == "json" {
		enc := json.NewEncoder(a.Stdout)
		enc.SetEscapeHTML(false)
		return enc.Encode(logline.Parse(string(line)))
	}
	_, err := fmt.Fprintf(a.Stdout, "%s\n", line)
	return err
}

// followLogs interleaves the lines of the services until all streams have ended, or one has failed.
func (a *app) followLogs(ctx context.Context, c *api.Client, q api.LogQuery, services []string) error {
	var mu sync.Mutex
	streams, ctx := errgroup.WithContext(ctx)
	for _, name := range services {
		query := q
		query.Service = name
		streams.Go(func() error {
			return c.Logs(ctx, query, &lineWriter{each: func(line []byte) error {
				mu.Lock()
				defer mu.Unlock()
				return a.printLogLine(line)
			}})
		})
	}
	return streams.Wait()
}

// copyCompleteLogs copies logs to out, and returns an error if a container's log could not be read.
// Nodes of every release report that in the stream, where each container's line starts with its name.
func copyCompleteLogs(ctx context.Context, c *api.Client, q api.LogQuery, out io.Writer) error {
	var failures []error
	err := c.Logs(ctx, q, &lineWriter{each: func(line []byte) error {
		if reason, ok := strings.CutPrefix(string(line), "orchd: log stream of "+q.Service+" failed: "); ok {
			failures = append(failures, fmt.Errorf("the logs are incomplete: %s", reason))
			return nil
		}
		if len(failures) > 0 && !bytes.Contains(line, []byte(" | ")) { // each further failure has a line
			failures = append(failures, errors.New(string(line)))
			return nil
		}
		_, err := fmt.Fprintf(out, "%s\n", line)
		return err
	}})
	return errors.Join(append(failures, err, context.Cause(ctx))...)
}

// showCrashLogs prints the last output of crashed containers. It fails if a node did not respond, or
// if the query names something that has no crash log and does not exist.
func (a *app) showCrashLogs(ctx context.Context, c *api.Client, q api.LogQuery) error {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	crashLogs, err := c.CrashLogs(ctx, q)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(crashLogs, func(l api.CrashLog) bool { return l.Number != 0 }) { // a deleted service may still have some
		if err := checkContainerExists(ctx, c, q); err != nil {
			return err
		}
	}
	if a.Output == "json" {
		err = a.Print(crashLogs, nil)
	} else {
		printCrashLogs(a.Stdout, q, crashLogs)
	}
	if i := slices.IndexFunc(crashLogs, func(l api.CrashLog) bool { return l.Number == 0 }); i >= 0 {
		return fmt.Errorf("the crash logs are incomplete: node %s did not send its own", crashLogs[i].Node)
	}
	return err
}

func checkContainerExists(ctx context.Context, c *api.Client, q api.LogQuery) error {
	if _, err := c.History(ctx, q.Service); err != nil || q.Number == 0 {
		return err
	}
	rows, err := c.PSAll(ctx)
	if err == nil && !slices.ContainsFunc(rows, func(row api.Row) bool { return row.Service == q.Service && row.Number == q.Number }) {
		err = fmt.Errorf("service %s has no container %d, and no crash log of one: see 'orchctl ps %[1]s'", q.Service, q.Number)
	}
	return err
}

// printCrashLogs prints the last output of each crashed container, followed by its exit reason.
func printCrashLogs(w io.Writer, q api.LogQuery, crashLogs []api.CrashLog) {
	for _, l := range crashLogs {
		for line := range strings.Lines(l.Text) {
			fmt.Fprintf(w, "%s/%d | %s\n", l.Service, l.Number, strings.TrimRight(line, "\r\n"))
		}
		if l.Number == 0 {
			fmt.Fprintf(w, "(node %s: %s)\n", l.Node, l.How)
			continue
		}
		fmt.Fprintf(w, "(%s/%d generation %d exited on %s at %s: %s)\n",
			l.Service, l.Number, l.Generation, l.Node, l.Ended.Local().Format(time.DateTime), l.How)
	}
	if len(crashLogs) == 0 {
		fmt.Fprintf(w, "(no node has a crash log for %s)\n", q.Service)
	}
}
