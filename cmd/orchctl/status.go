package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

func (a *app) statusCommand() *cobra.Command {
	var check bool
	cmd := &cobra.Command{
		Use: "status", Short: "Show the cluster's leader, services, nodes and problems", Args: cobra.NoArgs,
		Long: `Show the cluster's leader, services, nodes, problems and pending actions.

With --check, print only the problems, one per line. The exit code is 0 if there are none,
1 if the cluster is impaired, and 2 if no node is reachable.`,
		Example: "  orchctl status\n  orchctl status --check || echo 'the cluster needs attention'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var s api.Status
			err := a.WithClient(cmd, func(ctx context.Context, c *api.Client) (err error) {
				s, err = c.Status(ctx)
				return err
			})
			switch {
			case err != nil && check:
				return exitError{exitUnreachable, err}
			case err != nil:
				return err
			case !check:
				return a.Print(s, func(w io.Writer) { statusTable(w, s) })
			}
			problems := cli.StatusProblems(s)
			err = a.Print(s, func(w io.Writer) {
				for _, f := range problems {
					fmt.Fprintln(w, f)
				}
				if len(problems) == 0 {
					fmt.Fprintf(w, "healthy: %s, %s\n", cli.Plural(len(s.Nodes), "node"), cli.Plural(len(s.Services), "service"))
				}
			})
			if err == nil && len(problems) > 0 {
				err = exitError{exitImpaired, errors.New("the cluster is impaired; run 'orchctl status' for advice")}
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&check, "check", false, "Print only the problems, and exit with 0 (healthy), 1 (impaired) or 2 (unreachable)")
	return cmd
}

// Exit codes of status --check. A healthy cluster gives 0.
const (
	exitImpaired    = 1
	exitUnreachable = 2
)

func statusTable(w io.Writer, s api.Status) {
	leader := s.Leader
	if leader == "" {
		leader = "none: requests are served, but nothing is rescheduled or scaled until quorum is restored"
	}
	if s.ClusterID == "" {
		fmt.Fprintln(w, "This node is not in a cluster yet: create one with 'orchctl init', or join one with 'orchctl join ADDR'.")
		return
	}
	fmt.Fprintf(w, "Cluster\t%s\nLeader\t%s (term %d, commit index %d)\n", s.ClusterID, leader, s.Term, s.CommitIndex)
	if s.Votes.All > 0 {
		fmt.Fprintf(w, "Quorum\t%s\n", describeQuorum(s.Votes))
	}
	if s.WireGuard != "" {
		fmt.Fprintf(w, "WireGuard\t%s\n", s.WireGuard)
	}
	fmt.Fprintf(w, "Turns\t%s\n\n", s.TurnMode)
	for _, i := range s.Impaired {
		since := ""
		if !i.Since.IsZero() {
			since = " since " + i.Since.Local().Format(time.DateTime)
		}
		fmt.Fprintf(w, "IMPAIRED\t%s%s: %s\n\t%s\n", cli.DisplayName(i.What), since, i.Reason, i.Meaning)
	}
	for _, note := range s.Notes {
		fmt.Fprintf(w, "NOTE\t%s\n", note)
	}
	printUpgradeSteps(w, s.Upgrade)
	if len(s.Impaired) > 0 || len(s.Notes) > 0 {
		fmt.Fprintln(w)
	}
	servicesTable(w, s.Services)
	for _, v := range s.Services {
		if r := v.Rollout; r != nil {
			fmt.Fprintln(w, rolloutLine(v.Name, *r))
		}
	}
	fmt.Fprintln(w)
	nodesTable(w, s.Nodes)
	if len(s.Pending) > 0 {
		fmt.Fprintln(w, "\nNEXT ACTION\tDUE IN\tREASON")
	}
	for _, p := range s.Pending {
		in := "-" // not scheduled for a specific time
		if p.DueInMS > 0 {
			in = (time.Duration(p.DueInMS) * time.Millisecond).Round(100 * time.Millisecond).String()
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", p.What, in, p.Reason)
	}
}

// servicesTable prints the services. It has the columns HOSTS and PORTS only if some service has
// any.
func servicesTable(w io.Writer, services []api.ServiceStatus) {
	title, hosts := "", func(api.ServiceStatus) string { return "" }
	if slices.ContainsFunc(services, func(v api.ServiceStatus) bool { return len(v.Hosts) > 0 }) {
		title, hosts = "HOSTS\t", hostsCell
	}
	ports := func(api.ServiceStatus) string { return "" }
	if slices.ContainsFunc(services, func(v api.ServiceStatus) bool { return len(v.Ports) > 0 }) {
		title, ports = title+"PORTS\t", portsCell
	}
	fmt.Fprintf(w, "SERVICE\tDESIRED\tHEALTHY\tMIN-MAX\tTURN\tREQUESTS\t%sREASON\n", title)
	for _, v := range services {
		healthy := strconv.Itoa(v.Healthy)
		if v.Degraded > 0 {
			healthy += fmt.Sprintf(" (+%d degraded)", v.Degraded)
		}
		fmt.Fprintf(w, "%s\t%d\t%s\t%d-%d\t%d\t%d\t%s%s\n",
			v.Name, v.Desired, healthy, v.Min, v.Max, v.Turn, v.RequestsInWindow, hosts(v)+ports(v), v.ScaleReason)
	}
}

// hostsCell lists up to two hosts of a service, to keep the table narrow.
func hostsCell(v api.ServiceStatus) string {
	switch n := len(v.Hosts); {
	case v.Inside:
		return "-\t"
	case n == 0:
		return "any host\t"
	case n > 2:
		return fmt.Sprintf("%s and %d more\t", v.Hosts[0], n-1)
	}
	return strings.Join(v.Hosts, ", ") + "\t"
}

// portsCell lists up to three published ports of a service, as 'docker ps' writes them.
func portsCell(v api.ServiceStatus) string {
	const maxShown = 3
	var shown []string
	for _, p := range v.Ports[:min(len(v.Ports), maxShown)] {
		shown = append(shown, strings.TrimPrefix(fmt.Sprintf("%s:%d->%d", p.Address, p.Public, p.Container), ":"))
	}
	cell := cmp.Or(strings.Join(shown, ", "), "-")
	if more := len(v.Ports) - maxShown; more > 0 {
		cell += fmt.Sprintf(" and %d more", more)
	}
	return cell + "\t"
}

// describeQuorum describes how many more voters the cluster can lose.
func describeQuorum(v api.Votes) string {
	have := fmt.Sprintf("%d of %d voters available", v.Able, v.All)
	switch {
	case !fsm.Majority(v.Able, v.All):
		return have + ": no quorum, so no changes can be made"
	case v.MayLose > 0:
		return fmt.Sprintf("%s; the cluster can lose %d more and keep quorum", have, v.MayLose)
	case v.All < 3:
		return have + "; no fault tolerance (that needs three nodes)"
	}
	return have + "; losing one more blocks all changes until it is back"
}

// rolloutLine describes the progress or failure of a service's latest rolling update.
func rolloutLine(service string, r api.Rollout) string {
	switch {
	case r.Outcome == fsm.Rolling:
		return fmt.Sprintf("%s: revision %d is being rolled out", service, r.Revision)
	case r.Runs == r.Revision:
		return fmt.Sprintf("%s: the rollout of revision %d failed: %s", service, r.Revision, r.Reason)
	}
	return fmt.Sprintf("%s: revision %d failed and was rolled back: %s; now running revision %d", service, r.Revision, r.Reason, r.Runs)
}
