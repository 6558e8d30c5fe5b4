package container

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
)

// showCurrentLogs reads one service at a time, and only its current containers or its crash logs. Nodes of
// every release support that.
func (a invocation) showCurrentLogs(cmd *cobra.Command, c *api.Client, search api.LogSearch,
	o logOptions) (errs error) {
	stages, err := a.StagesOf(cmd, search.Sources, "")
	if err != nil {
		return err
	}

	var queries []api.LogQuery
	for _, source := range slices.Concat(stages...) {
		service, replica, _ := strings.Cut(source, "/")
		q := api.LogQuery{Service: service, Before: replica == "before" && !o.previous, Follow: search.Follow, Tail: search.Tail, Since: search.Since,
			Times: !o.previous && (o.timestamps || a.Output == "json")}
		q.Number, _ = strconv.Atoi(replica)
		if len(search.Sources) == 0 {
			q.Number = o.number
		} else if replica != "" && q.Number == 0 && !q.Before {
			return fmt.Errorf("%s: expected a container such as %s/1; for a job, run 'orchctl job logs %[1]s'", source, service)
		}

		queries = append(queries, q)
	}

	if search.Follow {
		return a.followLogs(cmd.Context(), c, queries)
	}

	for _, q := range queries {
		if o.previous {
			err = a.showCrashLogs(cmd.Context(), c, q)
		} else {
			err = copyCompleteLogs(cmd.Context(), c, q, &cli.LineWriter{Each: a.printLogLine})
		}
		if len(queries) > 1 {
			err = selection.NameService(q.Service, err)
		}
		errs = errors.Join(errs, err)
	}

	return errs
}

func (a invocation) printLogLine(line []byte) error {
	if a.Output == "json" {
		return a.PrintJSONLine(cli.ParseLogLine(string(line)))
	}
	_, err := fmt.Fprintf(a.Stdout, "%s\n", line)
	return err
}

// followLogs interleaves the lines of the services until all streams have ended, or one has failed.
func (a invocation) followLogs(ctx context.Context, c *api.Client, queries []api.LogQuery) error {
	var mu sync.Mutex
	streams, ctx := errgroup.WithContext(ctx)
	for _, query := range queries {
		streams.Go(func() error {
			return c.Logs(ctx, query, &cli.LineWriter{Each: func(line []byte) error {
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
	err := c.Logs(ctx, q, &cli.LineWriter{Each: func(line []byte) error {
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
