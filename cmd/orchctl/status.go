package main

import (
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
	"orch/fsm"
)

func (a *app) statusCommand() *cobra.Command {
	var check bool
	cmd := &cobra.Command{
		Use: "status", Short: "Leader, services, nodes, what is impaired, and what happens next", Args: cobra.NoArgs,
		Long: `Leader, services, nodes, what is impaired, and what happens next.

With --check it says in a line each what is not as it should be, and ends with 0 where that
is nothing, with 1 where something is impaired, and with 2 where no node answers.`,
		Example: "  orchctl status\n  orchctl status --check || echo 'look at the cluster'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var s api.Status
			err := a.withClient(cmd, func(ctx context.Context, c *api.Client) (err error) {
				s, err = c.Status(ctx)
				return err
			})
			switch {
			case err != nil && check:
				return exitError{exitUnreachable, err}
			case err != nil:
				return err
			case !check:
				return a.print(s, func(w io.Writer) { statusTable(w, s) })
			}
			problems := statusProblems(s)
			err = a.print(s, func(w io.Writer) {
				for _, f := range problems {
					fmt.Fprintln(w, f)
				}
				if len(problems) == 0 {
					fmt.Fprintf(w, "well: %d nodes, %d services\n", len(s.Nodes), len(s.Services))
				}
			})
			if err == nil && len(problems) > 0 {
				err = exitError{exitImpaired, errors.New("the cluster is impaired; 'orchctl status' says what to do")}
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&check, "check", false, "for scripts: say what is impaired, and end with 0, 1 or 2")
	return cmd
}

// Exit codes of status --check; 0 is well.
const (
	exitImpaired    = 1
	exitUnreachable = 2
)

// statusProblems are the things that are not as they should be, a line each.
func statusProblems(s api.Status) (out []string) {
	if s.ClusterID == "" {
		return []string{"this node is in no cluster"}
	}
	for _, i := range s.Impaired {
		if i.What != "restarted" && i.What != "slow disk" { // it has mended itself, or all goes on
			out = append(out, i.What+": "+i.Reason)
		}
	}
	for _, v := range s.Services {
		if v.Healthy < v.Desired {
			out = append(out, fmt.Sprintf("service %s: %d of %d containers are healthy", v.Name, v.Healthy, v.Desired))
		}
	}
	return out
}

func statusTable(w io.Writer, s api.Status) {
	leader := s.Leader
	if leader == "" {
		leader = "none: requests are served, but nothing is moved or scaled until a majority of nodes is back"
	}
	if s.ClusterID == "" {
		fmt.Fprintln(w, "This node is in no cluster yet: 'orchctl init' makes one, 'orchctl join ADDR' joins one.")
		return
	}
	fmt.Fprintf(w, "Cluster\t%s\nLeader\t%s (term %d, commit index %d)\n", s.ClusterID, leader, s.Term, s.CommitIndex)
	if s.Votes.All > 0 {
		fmt.Fprintf(w, "Votes\t%s\n", describeQuorum(s.Votes))
	}
	fmt.Fprintf(w, "Turns\t%s\n\n", s.TurnMode)
	for _, i := range s.Impaired {
		since := ""
		if !i.Since.IsZero() {
			since = " since " + i.Since.Local().Format(time.DateTime)
		}
		fmt.Fprintf(w, "IMPAIRED\t%s%s: %s\n\t%s\n", i.What, since, i.Reason, i.Meaning)
	}
	for _, note := range s.Notes {
		fmt.Fprintf(w, "NOTE\t%s\n", note)
	}
	printUpgradeSteps(w, s.Upgrade)
	servicesTable(w, s.Services)
	for _, v := range s.Services {
		if r := v.Rollout; r != nil {
			fmt.Fprintln(w, rolloutLine(v.Name, *r))
		}
	}
	fmt.Fprintln(w)
	nodesTable(w, s.Nodes)
	if len(s.Pending) > 0 {
		fmt.Fprintln(w, "\nNEXT\tIN\tWHY")
	}
	for _, p := range s.Pending {
		in := "-" // no clock decides
		if p.DueInMS > 0 {
			in = (time.Duration(p.DueInMS) * time.Millisecond).Round(100 * time.Millisecond).String()
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", p.What, in, p.Reason)
	}
}

// servicesTable has a column for hosts where a service has some.
func servicesTable(w io.Writer, services []api.ServiceStatus) {
	title, hosts := "", func(api.ServiceStatus) string { return "" }
	if slices.ContainsFunc(services, func(v api.ServiceStatus) bool { return len(v.Hosts) > 0 }) {
		title, hosts = "HOSTS\t", hostsCell
	}
	fmt.Fprintf(w, "SERVICE\tDESIRED\tHEALTHY\tMIN-MAX\tTURN\tREQUESTS\t%sWHY\n", title)
	for _, v := range services {
		healthy := strconv.Itoa(v.Healthy)
		if v.Degraded > 0 {
			healthy += fmt.Sprintf(" (+%d degraded)", v.Degraded)
		}
		fmt.Fprintf(w, "%s\t%d\t%s\t%d-%d\t%d\t%d\t%s%s\n", v.Name, v.Desired, healthy, v.Min, v.Max, v.Turn, v.RequestsInWindow, hosts(v), v.ScaleReason)
	}
}

// hostsCell names the first hosts of a service: a table has room for two.
func hostsCell(v api.ServiceStatus) string {
	switch n := len(v.Hosts); {
	case v.Inside:
		return "-\t"
	case n == 0:
		return "every name\t"
	case n > 2:
		return fmt.Sprintf("%s and %d more\t", v.Hosts[0], n-1)
	}
	return strings.Join(v.Hosts, ", ") + "\t"
}

// describeQuorum says how many nodes may be lost.
func describeQuorum(v api.Votes) string {
	have := fmt.Sprintf("%d of %d nodes can acknowledge", v.Able, v.All)
	switch {
	case !fsm.Majority(v.Able, v.All):
		return have + ": that is no majority, and nothing is decided"
	case v.MayLose > 0:
		return fmt.Sprintf("%s; %d more may be lost, and decisions go on", have, v.MayLose)
	case v.All < 3:
		return have + "; if one is lost nothing is moved or changed until it is back: three nodes bear the loss of one"
	}
	return have + "; if one more is lost nothing is moved or changed until it is back"
}

// rolloutLine says how the newest version fares, or why it is not there.
func rolloutLine(service string, r api.Rollout) string {
	switch {
	case r.Outcome == fsm.Rolling:
		return fmt.Sprintf("%s: revision %d is being rolled out", service, r.Revision)
	case r.Runs == r.Revision:
		return fmt.Sprintf("%s: the roll-out of revision %d has failed: %s", service, r.Revision, r.Reason)
	}
	return fmt.Sprintf("%s: revision %d has failed and went back: %s; what runs is revision %d", service, r.Revision, r.Reason, r.Runs)
}
