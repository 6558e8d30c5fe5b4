package deployment

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
)

// History returns 'orchctl history'.
func (a Commands) History() *cobra.Command {
	cmd := &cobra.Command{
		Use: "history [SERVICE]", Short: "List a project's deployments or a service's revisions",
		Long: `Without SERVICE, list the project's deployments: what each apply, rollback, restart, env, down or
service rm did. A service that one removed or stopped has a minus sign.

WAY BACK says what 'orchctl rollback --to NUMBER' can return to: that deployment's code, or with
--with-data also its data. CHECKPOINT has the data from before the deployment. Below the table
follow what each one changed, and whatever did not fit a cell.

With SERVICE, list its revisions and their outcomes.`,
		Args:    cobra.MaximumNArgs(1),
		Example: "  orchctl history\n  orchctl history acts\n  orchctl history acts -o json | jq '.[0].outcome'",
	}

	rule := selection.Rule{Args: 1, Whole: true}
	return a.bindWithProjectAdvice(cmd, rule, func(a invocation, args []string) error {
		if len(args) == 0 {
			return a.WithClient(cmd, a.projectHistory)
		}

		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			list, err := c.History(ctx, args[0])
			if err != nil {
				return err
			}

			return a.Print(list, func(w io.Writer) {
				table := historyTable{noun: "revision", wide: a.Wide,
					headers: []string{"REVISION", "AT", "IMAGE", "OUTCOME", "BY", "WHY", "REASON"}}
				for i, r := range list {
					// An automatic rollback repeats the next line's reason, which would widen every line.
					if i+1 < len(list) && r.Why != "" && r.Why == list[i+1].Reason {
						r.Why = fmt.Sprintf("revision %d failed", list[i+1].Revision)
					}
					if r.Lost {
						r.Reason = strings.TrimPrefix(r.Reason+"; no node has its image any more", "; ")
					}
					table.add(cli.Sprintf("%d\t%s\t%s\t%s\t%s\t%s\t%s",
						r.Revision, r.At.Local().Format(time.DateTime), r.Image, r.Outcome, r.By, r.Why, r.Reason))
				}

				table.print(w)
				responsesTable(w, list)
			})
		})
	})
}

// responsesTable prints the responses of the revisions that have any, below the history.
func responsesTable(w io.Writer, list []api.RevisionInfo) {
	list = slices.DeleteFunc(slices.Clone(list), func(r api.RevisionInfo) bool { return r.Responses.New.Requests == 0 })
	if len(list) > 0 {
		fmt.Fprintln(w, "\nROLLOUT\tNEW VERSION\tOLD VERSION, IN THE SAME SECONDS")
	}
	for _, r := range list {
		cli.Fprintf(w, "revision %d\t%s\t%s\n", r.Revision, cli.DescribeResponses(r.Responses.New), cli.DescribeResponses(r.Responses.Old))
	}
}
