package project

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
)

// Calls returns 'orchctl calls'.
func (a Commands) Calls() *cobra.Command {
	return &cobra.Command{
		Use: "calls", Short: "List which service has called which, and what was refused", Args: cobra.NoArgs,
		Long: `List which service has called which by name, and what isolation has refused. For a refused
call, add the line under ALLOW WITH to the called service (in a Compose file, under x-orch).

Each node keeps the calls of its containers in memory, so the list begins when orchd last
started. Requests to public hosts and published ports are not calls.`,
		Example: "  orchctl calls\n  orchctl calls -p shop-staging",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			all, err := c.Calls(ctx)
			if err != nil {
				return err
			}

			project, err := selection.Explicit(ctx, a.Session, c)
			if err != nil {
				return err
			}

			if project != "" {
				all.Calls = slices.DeleteFunc(all.Calls, func(c api.Call) bool {
					return c.CallerProject != project && c.CalleeProject != project
				})
			}

			return a.Print(all, func(w io.Writer) {
				callsTable(w, all.Calls)
				cli.Fprintf(w, "\n%s\n", describeCallCoverage(all))
			})
		}),
	}
}

func callsTable(w io.Writer, calls []api.Call) {
	fmt.Fprintln(w, "CALLER\tPROJECT\tCALLEE\tPROJECT\tLAST CALL\tLAST REFUSED\tALLOW WITH")
	for _, c := range calls {
		last := cli.FormatTime(c.Last)
		if c.Open > 0 {
			last = "now, " + cli.Plural(c.Open, "connection")
		}
		cli.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", cmp.Or(c.Caller, "(unknown)"), cli.OrDash(c.CallerProject), c.Callee, cli.OrDash(c.CalleeProject),
			last, cli.FormatTime(c.LastRefused), cli.OrDash(c.Allow))
	}
}

// describeCallCoverage says which calls may be missing from a list.
func describeCallCoverage(calls api.Calls) string {
	text := "No node has reported its calls."
	if len(calls.Since) > 0 {
		since := slices.MaxFunc(slices.Collect(maps.Values(calls.Since)), time.Time.Compare)
		text = fmt.Sprintf("Calls are known since %s (%s ago); rarer ones may be missing.", cli.FormatTime(since), api.FormatAge(time.Since(since)))
	}
	if len(calls.Missing) > 0 {
		text += fmt.Sprintf(" Those of the containers on %s are missing: no response.",
			strings.Join(calls.Missing, ", "))
	}
	return text
}
