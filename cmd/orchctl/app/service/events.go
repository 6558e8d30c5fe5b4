package service

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
)

// Events returns 'orchctl events'.
func (a Commands) Events() *cobra.Command {
	var follow bool
	var since string
	cmd := &cobra.Command{
		Use: "events [SERVICE]", Short: "Show what has happened in the cluster, a project or a service", Args: cobra.MaximumNArgs(1),
		Long: `Show what has happened in the cluster, a project, a service or a container, oldest first.

The cluster keeps 1,000 to 2,000 events. The table folds repeats, such as a crash loop, into one
line with the time of the latest. -o wide and -o json show every event.`,
		Example: "  orchctl events -f\n  orchctl events web --since 2h\n  orchctl events -p shop --since 2026-03-01",
	}

	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "Follow new events")
	cmd.Flags().StringVar(&since, "since", "", "Only show events since this `TIME` (5m, 2d, a date or a time), or after this index")

	rule := selection.Rule{Args: 1, Removed: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		q, err := parseEventQuery(args, since)
		if err != nil {
			return cli.WithUsage(cmd, err)
		}

		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			table := cli.NewEventTable(a.Stdout, cli.TableWidth(a.Wide))
			print := func(e api.Event, line []byte) (err error) {
				if a.Output != "json" {
					return table.Print(e)
				}
				_, err = fmt.Fprintf(a.Stdout, "%s\n", line)
				return err
			}

			err := a.printPastEvents(ctx, c, &q, table, follow, print)
			if err == nil && follow {
				q.follow = true // only now, because the past events are read to their end first
				err = a.readEvents(cmd.Context(), c, &q, print)
			}
			switch {
			case follow && cmd.Context().Err() != nil:
				return nil
			case err != nil || !follow:
				return err
			}

			return errors.New("the node has ended the stream, probably because orchd is stopping: run the command again")
		})
	})
}

// eventQuery selects events. Its zero value selects all.
type eventQuery struct {
	service string
	number  int
	since   time.Time
	after   uint64 // an index
	follow  bool   // also those that have yet to happen
}

func parseEventQuery(args []string, since string) (q eventQuery, err error) {
	if len(args) > 0 {
		service, number, hasNumber := strings.Cut(args[0], "/")
		q.number, _ = strconv.Atoi(number)
		hasInvalidNumber := hasNumber && q.number < 1
		if service == "" || hasInvalidNumber {
			return q, fmt.Errorf("invalid name %q: expected a service or a container, such as web or web/1", args[0])
		}
		q.service = service
	}
	if q.after, err = strconv.ParseUint(since, 0, 64); err != nil {
		q.after = 0
		q.since, _, err = cli.TimeRange{Since: since}.Parse(time.Now())
	}
	return q, err
}

// readEvents calls each for the selected events of the chosen project, and advances q.after.
func (a invocation) readEvents(
	ctx context.Context, c *api.Client, q *eventQuery, each func(e api.Event, line []byte) error,
) error {
	err := c.Events(ctx, q.follow, q.after, &cli.LineWriter{Each: func(line []byte) error {
		var e api.Event
		if err := json.Unmarshal(line, &e); err != nil {
			return fmt.Errorf("event %q: %w", line, err)
		}

		q.after = e.Index
		isSelected := e.Service == cmp.Or(q.service, e.Service)
		if a.AbsentService != nil { // the project no longer knows the service's name in the cluster
			isSelected = e.Project == a.Project.Name &&
				(isSelected || e.Service == fsm.SeparatedName(e.Project, q.service, 0))
		}
		if !isSelected || a.Project.HidesEvent(e) || e.At.Before(q.since) || e.Number != cmp.Or(q.number, e.Number) {
			return nil
		}
		return each(e, line)
	}})

	if q.follow {
		return err
	}

	return cmp.Or(err, context.Cause(ctx)) // a stream that was cut short ends without an error
}

// printPastEvents prints the events that the cluster has now. A removed service may still have some.
func (a invocation) printPastEvents(ctx context.Context, c *api.Client, q *eventQuery, table *cli.EventTable,
	follow bool, print func(api.Event, []byte) error) error {
	var events []api.Event
	var lines [][]byte // printed afterwards, because --timeout must not count the wait for a pager
	err := a.readEvents(ctx, c, q, func(e api.Event, line []byte) error {
		events, lines = append(events, e), append(lines, slices.Clone(line))
		return nil
	})
	if err == nil && len(events) == 0 && q.service != "" {
		if err = a.AbsentService; err == nil && !follow {
			_, err = Rows(ctx, c, nil, q.service)
		}
	}
	if err == nil && a.Output != "json" {
		return table.PrintFolded(events)
	}

	for i := 0; err == nil && i < len(events); i++ {
		err = print(events[i], lines[i])
	}

	return err
}
