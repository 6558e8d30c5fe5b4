package stats

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
)

const maxClientRows = 10

// Clients returns 'orchctl clients'.
func (a Commands) Clients() *cobra.Command {
	cmd := &cobra.Command{
		Use: "clients [SERVICE]", Short: "Show who has sent the most requests lately", Args: cobra.MaximumNArgs(1),
		Long: `Show the user agents and client networks that have sent the most in the last five minutes, to all
nodes. SHARE is their part of the requests, and TIME their part of the time that requests have
spent in containers; rows are sorted by the sum of both. REFUSED counts what deny, allow, rate_limit
and basic_auth have turned away. Calls between services are left out.

Without a name it shows the whole project, or all services if no project is chosen.

To refuse a client, add a part of its agent or its network to the service (in a Compose file, under
x-orch), and apply it. That replaces no container:

  deny: {agents: [ExampleBot], addresses: [203.0.113.0/24]}`,
		Example: `  orchctl clients web
  orchctl clients -p shop -o json`,
	}

	return selection.Bind(cmd, a.Session, selection.Rule{Args: 1}, func(a invocation, args []string) error {
		var q api.ClientQuery
		if len(args) > 0 {
			q.Service = args[0]
		}
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error { return a.showClients(ctx, c, q) })
	})
}

func (a invocation) showClients(ctx context.Context, c *api.Client, q api.ClientQuery) (err error) {
	if q.Service == "" {
		if a.Project, err = a.projectOrNone(ctx, c); err != nil {
			return err
		}
		q.Project = a.Project.Name
	}

	report, err := c.Clients(ctx, q)
	if err != nil {
		return explainLevel("'orchctl clients'", err)
	}

	return a.Print(report, func(w io.Writer) { writeClients(w, report, q) })
}

func writeClients(w io.Writer, r api.ClientReport, q api.ClientQuery) {
	subject := "from outside"
	if q.Project != "" {
		subject += " to project " + q.Project
	}

	if r.Requests == 0 {
		cli.Fprintf(w, "no requests came %s in the last 5 minutes\n", subject)
	} else {
		table := clientTable{w: w, total: r.ClientLoad, hasServices: q.Service == ""}
		table.write(r.Agents, "USER AGENT", "(none)")
		table.write(r.Networks, "NETWORK", "(unknown)")
		cli.Fprintf(w, "%s came %s in the last 5 minutes\n", cli.Plural(int(r.Requests), "request"), subject)
	}

	if r.Agents.Estimated || r.Networks.Estimated {
		fmt.Fprintln(w, "estimated: there were too many to count them all, so a client has sent at least what is shown")
	}
	if r.BehindProxy {
		cli.Fprintf(w, "%s\n", r.Advice)
	}
	for _, m := range r.Missing {
		cli.Fprintf(w, "%s is not included: %s\n", m.Node, m.Reason)
	}
}

// clientTable writes rankings. The name comes last, because an agent can be long.
type clientTable struct {
	w           io.Writer
	total       api.ClientLoad
	hasServices bool
}

func (t clientTable) write(ranking api.ClientRanking, title, unnamed string) {
	if ranking.Estimated {
		title += " (estimated)"
	}
	cli.Fprintf(t.w, "REQUESTS\tSHARE\tTIME\tREFUSED\t%s%s\n", t.servicesCell("SERVICES"), title)

	others := t.total
	for _, e := range ranking.Top[:min(len(ranking.Top), maxClientRows)] {
		t.writeRow(e.ClientLoad, e.Services, cmp.Or(e.Name, unnamed))

		others.Requests -= e.Requests
		others.Refused -= e.Refused
		others.TimeMS -= e.TimeMS
	}

	if others.Requests > 0 {
		t.writeRow(others, nil, "(others)")
	}
	fmt.Fprintln(t.w)
}

func (t clientTable) writeRow(load api.ClientLoad, services []string, name string) {
	const maxServices = 2
	if more := len(services) - maxServices; more > 0 {
		services = append(services[:maxServices:maxServices], fmt.Sprint("+", more))
	}

	cli.Fprintf(t.w, "%d\t%s\t%s\t%d\t%s%s\n",
		load.Requests, formatShare(float64(load.Requests), float64(t.total.Requests)),
		formatShare(load.TimeMS, t.total.TimeMS), load.Refused, t.servicesCell(strings.Join(services, ",")), name)
}

func (t clientTable) servicesCell(text string) cli.Cells {
	if !t.hasServices {
		return ""
	}
	return cli.Sprintf("%s\t", cli.OrDash(text))
}

func formatShare(part, whole float64) string {
	if whole == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f%%", 100*max(part, 0)/whole)
}
