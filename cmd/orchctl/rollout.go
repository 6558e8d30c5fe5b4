package main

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
	"orch/cmd/orchctl/internal/await"
	"orch/cmd/orchctl/internal/cli"
)

func (a *app) rollbackCommand() *cobra.Command {
	var to uint64
	var wait time.Duration
	var why string
	cmd := &cobra.Command{
		Use: "rollback SERVICE", Short: "Roll a service back to an earlier revision", Args: cobra.ExactArgs(1),
		Long: `Roll a service back with a rolling update, to the revision in --to or else to the latest good
revision that differs from the current one. A service whose volume has one writer is unavailable
during the rollback. A service that runs once runs that revision again, unless no later one
has finished.`,
		Example: "  orchctl rollback acts\n  orchctl rollback acts --to 3",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				r, err := c.RollBack(ctx, args[0], to, why)
				if err != nil {
					return err
				}
				if r.Warning != "" {
					fmt.Fprintln(a.Stderr, "warning:", r.Warning)
				}
				err = a.PrintResult(r, "rolling back service %s from revision %d to revision %d%s", r.Service, r.Left, r.To, historyAdvice(r.Service, wait))
				if err != nil || wait == 0 {
					return err
				}
				return await.Revisions(cmd.Context(), &a.Session, c, []*await.Rollout{{Service: r.Service, Revision: r.Left + 1}}, wait)
			})
		},
	}
	cmd.Flags().Uint64Var(&to, "to", 0, "Revision to roll back to (default: the latest good one that differs)")
	cmd.Flags().StringVar(&why, "why", "by hand", "Reason to record in the history")
	await.AddFlag(cmd, &wait, 0, "the rollback has finished")
	return cmd
}

// historyAdvice says where to find the result of a rollout, unless the command waits for it.
func historyAdvice(service string, wait time.Duration) string {
	if wait != 0 {
		return ""
	}
	return fmt.Sprintf("; see the result with 'orchctl history %s'", service)
}

func (a *app) restartCommand() *cobra.Command {
	var wait time.Duration
	var why string
	cmd := &cobra.Command{
		Use: "restart SERVICE", Short: "Restart a service's containers with a rolling update", Args: cobra.ExactArgs(1),
		Long: `Restart a service's containers with a rolling update. A service that runs once, or has
completed, runs again.

The service keeps its image, even if the tag now points to another. 'orchctl apply' deploys that one.`,
		Example: "  orchctl restart acts\n  orchctl restart acts --wait 5m",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				r, err := c.RestartService(ctx, args[0], why)
				if err != nil {
					return err
				}
				if r.Note != "" {
					fmt.Fprintln(a.Stderr, "note:", r.Note)
				}
				err = a.PrintResult(map[string]string{"restarted": args[0]},
					"restarting the containers of %s one at a time%s", args[0], historyAdvice(args[0], wait))
				if err != nil || wait == 0 {
					return err
				}
				return a.waitForRestart(ctx, cmd, c, args[0], r.Revision, wait)
			})
		},
	}
	cmd.Flags().StringVar(&why, "why", "restart by hand", "Reason to record in the history")
	await.AddFlag(cmd, &wait, 0, "all containers have been replaced")
	return cmd
}

// waitForRestart waits for the revision that a restart has just created.
func (a *app) waitForRestart(ctx context.Context, cmd *cobra.Command, c *api.Client, service string, revision uint64, limit time.Duration) error {
	if revision == 0 { // an older node does not name it
		list, err := c.History(ctx, service)
		i := slices.IndexFunc(list, func(r api.RevisionInfo) bool { return r.From == 0 }) // it may have been rolled back already
		if err != nil || i < 0 {
			return errors.Join(fmt.Errorf("the result of the restart is unknown: see 'orchctl history %s'", service), err)
		}
		revision = list[i].Revision
	}
	return await.Revisions(cmd.Context(), &a.Session, c, []*await.Rollout{{Service: service, Revision: revision}}, limit)
}

func (a *app) historyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "history SERVICE", Short: "List a service's revisions and their outcomes", Args: cobra.ExactArgs(1),
		Example: "  orchctl history acts\n  orchctl history acts -o json | jq '.[0].outcome'",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				list, err := c.History(ctx, args[0])
				if err != nil {
					return err
				}
				return a.Print(list, func(w io.Writer) {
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

// responsesTable prints the responses of the revisions that have any, below the history.
func responsesTable(w io.Writer, list []api.RevisionInfo) {
	list = slices.DeleteFunc(slices.Clone(list), func(r api.RevisionInfo) bool { return r.Responses.New.Requests == 0 })
	if len(list) > 0 {
		fmt.Fprintln(w, "\nROLLOUT\tNEW VERSION\tOLD VERSION, IN THE SAME SECONDS")
	}
	for _, r := range list {
		fmt.Fprintf(w, "revision %d\t%s\t%s\n", r.Revision, cli.DescribeResponses(r.Responses.New), cli.DescribeResponses(r.Responses.Old))
	}
}
