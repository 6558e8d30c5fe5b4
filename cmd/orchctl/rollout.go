package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
)

func (a *app) rollbackCommand() *cobra.Command {
	var to uint64
	var why string
	cmd := &cobra.Command{
		Use: "rollback SERVICE", Short: "Roll a service back to an earlier revision", Args: cobra.ExactArgs(1),
		Long: `Roll a service back with a rolling update, to the revision in --to or else to the latest good
revision that differs from the current one. A service whose volume has one writer is unavailable
during the rollback. A service that runs once runs that revision again, unless no later one
has finished.`,
		Example: "  orchctl rollback acts\n  orchctl rollback acts --to 3",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				r, err := c.RollBack(ctx, args[0], to, why)
				if err != nil {
					return err
				}
				if r.Warning != "" {
					fmt.Fprintln(a.stderr, "warning:", r.Warning)
				}
				return a.printResult(r, "rolling back service %s from revision %d to revision %d; see the result with 'orchctl history %s'",
					r.Service, r.Left, r.To, r.Service)
			})
		},
	}
	cmd.Flags().Uint64Var(&to, "to", 0, "Revision to roll back to (default: the latest good one that differs)")
	cmd.Flags().StringVar(&why, "why", "by hand", "Reason to record in the history")
	addIgnoredYesFlag(cmd)
	return cmd
}

func (a *app) restartCommand() *cobra.Command {
	var why string
	cmd := &cobra.Command{
		Use: "restart SERVICE", Short: "Restart a service's containers with a rolling update", Args: cobra.ExactArgs(1),
		Long: `Restart a service's containers with a rolling update. A service that runs once, or has
completed, runs again.`,
		Example: "  orchctl restart acts",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				if err := c.Restart(ctx, args[0], why); err != nil {
					return err
				}
				return a.printResult(map[string]string{"restarted": args[0]},
					"restarting the containers of %s one at a time; see the result with 'orchctl history %s'", args[0], args[0])
			})
		},
	}
	cmd.Flags().StringVar(&why, "why", "restart by hand", "Reason to record in the history")
	addIgnoredYesFlag(cmd)
	return cmd
}

func (a *app) historyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "history SERVICE", Short: "List a service's revisions and their outcomes", Args: cobra.ExactArgs(1),
		Example: "  orchctl history acts\n  orchctl history acts -o json | jq '.[0].outcome'",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				list, err := c.History(ctx, args[0])
				if err != nil {
					return err
				}
				return a.print(list, func(w io.Writer) {
					fmt.Fprintln(w, "REVISION\tAT\tIMAGE\tOUTCOME\tBY\tWHY\tREASON")
					for i, r := range list {
						// An automatic rollback repeats the next line's reason, which would widen every line.
						if i+1 < len(list) && r.Why != "" && r.Why == list[i+1].Reason {
							r.Why = fmt.Sprintf("revision %d failed", list[i+1].Revision)
						}
						if r.Lost {
							r.Reason = strings.TrimPrefix(r.Reason+"; no node has its image any more", "; ")
						}
						fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\t%s\t%s\n",
							r.Revision, r.At.Local().Format(time.DateTime), r.Image, r.Outcome, r.By, r.Why, r.Reason)
					}
					responsesTable(w, list)
				})
			})
		},
	}
}
