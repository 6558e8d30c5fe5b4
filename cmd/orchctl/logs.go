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
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/logline"
)

func (a *app) logsCommand() *cobra.Command {
	var q api.LogQuery
	var previous bool
	var since time.Duration
	cmd := &cobra.Command{
		Use: "logs SERVICE", Short: "Show a service's logs from all nodes", Args: cobra.ExactArgs(1),
		Example: "  orchctl logs acts -f --number 2\n  orchctl logs acts --since 10m\n  orchctl logs acts --previous    # why did it die?",
		RunE: func(cmd *cobra.Command, args []string) error {
			if service, number, ok := strings.Cut(args[0], "/"); ok {
				if _, err := strconv.Atoi(number); err != nil {
					number = "N"
				}
				return fmt.Errorf("invalid service name %q: for the logs of one container, run 'orchctl logs %s --number %s'",
					args[0], service, number)
			}
			if since < 0 {
				return fmt.Errorf("--since %s: expected a positive duration, such as 10m", since)
			}
			if previous && (q.Follow || since > 0) {
				return errors.New("--previous shows exited containers and cannot be combined with -f or --since")
			}
			return a.WithClient(cmd, func(_ context.Context, c *api.Client) error {
				q.Service = args[0]
				if previous {
					return a.showCrashLogs(cmd.Context(), c, q)
				}
				if since > 0 {
					q.Since = time.Now().Add(-since)
				}
				out := a.Stdout
				if a.Output == "json" {
					q.Times = true
					enc := json.NewEncoder(a.Stdout)
					enc.SetEscapeHTML(false)
					out = &lineWriter{each: func(line []byte) error { return enc.Encode(logline.Parse(string(line))) }}
				}
				if q.Follow {
					return c.Logs(cmd.Context(), q, out)
				}
				return copyCompleteLogs(cmd.Context(), c, q, out)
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
