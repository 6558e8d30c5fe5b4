package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

func (a *app) eventsCommand() *cobra.Command {
	var follow bool
	var since uint64
	cmd := &cobra.Command{
		Use: "events", Short: "Show the last 1,000 cluster events", Args: cobra.NoArgs, Example: "  orchctl events -f",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(_ context.Context, c *api.Client) error {
				out := &lineWriter{each: a.printEvent}
				err := c.Events(cmd.Context(), follow, since, out)
				if err == nil && follow && cmd.Context().Err() == nil {
					return errors.New("the node has ended the stream, probably because orchd is stopping: run the command again")
				}
				return err
			})
		},
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "Follow new events")
	cmd.Flags().Uint64Var(&since, "since", 0, "Only show events after this index")
	return cmd
}

// printEvent prints a JSON event in the output format, unless it is outside the chosen project.
func (a *app) printEvent(line []byte) error {
	var e api.Event
	if err := json.Unmarshal(line, &e); err != nil {
		return fmt.Errorf("event %q: %w", line, err)
	}
	if a.project.HidesEvent(e) {
		return nil
	}
	if a.Output == "json" {
		_, err := fmt.Fprintf(a.Stdout, "%s\n", line)
		return err
	}
	subject := e.Service
	if e.Number > 0 {
		subject += "/" + strconv.Itoa(e.Number)
	}
	reason := fsm.PlainText(e.Reason)
	if e.By != "" {
		reason = strings.TrimLeft(reason+" (by "+e.By+")", " ")
	}
	text := fmt.Sprintf("%s  %-16s %-10s %-6s %s", e.At.Local().Format("15:04:05.000"), cli.DisplayName(e.Kind), subject, e.Node, reason)
	_, err := fmt.Fprintln(a.Stdout, strings.TrimRight(text, " "))
	return err
}
