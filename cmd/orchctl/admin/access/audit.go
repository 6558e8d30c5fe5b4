package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// Audit returns 'orchctl audit'.
func (a Commands) Audit() *cobra.Command {
	var q api.AuditQuery
	var times cli.TimeRange
	cmd := &cobra.Command{
		Use: "audit", Short: "Show who did what, and what was refused", Args: cobra.NoArgs,
		Long: `Show the actions of users on all nodes, oldest first: changes, exec, run, forward, exports,
snapshots, reads of the join token, and refused attempts. Other reads and dry runs are not
recorded. It needs the admin role, and a scoped user sees only their projects.

An interrupted action may have taken effect. With -o json, each entry is one line. The exit
code is 1 if the entries of a node are missing.`,
		Example: "  orchctl audit --since 2d\n  orchctl audit -p shop --user bob -n 20\n  orchctl audit --grep 'exec|refused'",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			q.Project, _ = a.ExplicitProject() // it may have been removed
			if q.Since, q.Until, err = times.Parse(time.Now()); err != nil || q.Validate() != nil {
				return cmp.Or(err, q.Validate())
			}

			return a.WithClient(cmd, func(_ context.Context, c *api.Client) (err error) {
				p := auditPrinter{Session: a.Session, table: tabwriter.NewWriter(a.Stdout, 0, 0, 3, ' ', 0)}
				err = c.Audit(cmd.Context(), q, p.print)
				return errors.Join(err, p.finish(err == nil))
			})
		},
	}

	f := cmd.Flags()
	f.StringVar(&times.Since, "since", "", "Show entries from this time on: a duration (10m, 2d), a date, a time, or both")
	f.StringVar(&times.Until, "until", "", "Show entries before this time")
	f.StringVar(&q.Grep, "grep", "", "Show only entries that match this regular expression")
	f.StringVar(&q.User, "user", "", "Show only the entries of this user")
	f.IntVarP(&q.Tail, "tail", "n", 0, "Show only this many of the newest entries (default all)")
	return cmd
}

type auditPrinter struct {
	*cli.Session
	table          *tabwriter.Writer
	entries        int
	notes, missing []string
}

func (p *auditPrinter) print(e api.AuditEntry) error {
	switch message := "node " + e.Node + ": " + e.Detail; {
	case e.Notice == api.LogIncomplete:
		p.missing = append(p.missing, message)
		return nil
	case e.Notice != "":
		p.notes = append(p.notes, message)
		return nil
	}

	p.entries++
	if p.Output == "json" {
		return p.PrintJSONLine(e)
	}

	if p.entries == 1 {
		fmt.Fprintln(p.table, "TIME\tUSER\tFROM\tNODE\tPROJECT\tRESULT\tACTION")
	}

	_, err := cli.Fprintf(p.table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", cli.FormatTime(e.At), cli.OrDash(e.User), e.From, e.Node, cli.OrDash(e.Project), e.Outcome(),
		strings.Join(strings.Fields(e.Action+" "+e.Subject+" "+e.Detail), " "))
	return err
}

// finish prints the notes last, where a long table does not scroll them away.
func (p *auditPrinter) finish(answered bool) error {
	err := p.table.Flush()
	if p.entries == 0 && p.Output != "json" && answered && len(p.missing) == 0 {
		fmt.Fprintln(p.Stdout, "no entries match")
	}
	for _, note := range p.notes {
		fmt.Fprintln(p.Stderr, "note:", note)
	}
	if len(p.missing) > 0 {
		return fmt.Errorf("the audit log is incomplete: %s", strings.Join(p.missing, "; "))
	}
	return err
}
