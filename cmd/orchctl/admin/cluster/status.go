package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/admin/node"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Status returns 'orchctl status'.
func (a Commands) Status() *cobra.Command {
	var check, requests bool
	cmd := &cobra.Command{
		Use: "status", Short: "Show whether the cluster is healthy, and what to do", Args: cli.SuggestDescribe,
		Long: `Show whether the cluster is healthy, then its problems, services, nodes, pending actions and leader.

With --check, print only the problems, one per line. The exit code is 0 if there are none,
1 if the cluster is impaired or a service is failing, and 2 if no node is reachable. A slow service
is printed too, but gives 1 only with --requests. Notes, such as on memory or a disk, never do.`,
		Example: "  orchctl status\n  orchctl status --check || echo 'the cluster needs attention'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if requests && !check {
				return errors.New("--requests needs --check: run 'orchctl status --check --requests'")
			}

			var s api.Status
			err := a.WithClient(cmd, func(ctx context.Context, c *api.Client) (err error) {
				s, err = c.Status(ctx)
				return err
			})
			switch {
			case err != nil && check:
				return cli.ExitError{Code: exitUnreachable, Err: err}
			case err != nil:
				return err
			}

			if !check {
				return a.Print(s, func(w io.Writer) { statusTable(w, s, a.Wide) })
			}

			problems, alerts := cli.StatusProblems(s), cli.RequestAlerts(s.Services...)
			var failure error
			if i := slices.IndexFunc(s.Services, hasFailed); i >= 0 && len(problems) > 0 {
				failure = fmt.Errorf("service %s has failed: %s; run 'orchctl status' for advice",
					s.Services[i].Name, cli.OneLine(s.Services[i].Cause))
			} else if len(problems) > 0 {
				failure = errors.New("the cluster is impaired; run 'orchctl status' for advice")
			} else if slices.ContainsFunc(s.Services, func(v api.ServiceStatus) bool { return v.Failing != nil }) {
				failure = errors.New("requests are failing; run 'orchctl status' for advice")
			} else if requests && len(alerts) > 0 {
				failure = errors.New("requests are slow; run 'orchctl status' for advice")
			}

			err = a.Print(s, func(w io.Writer) {
				for _, f := range problems {
					cli.Fprintf(w, "%s\n", f)
				}
				for _, alert := range alerts {
					cli.Fprintf(w, "service %s\n", alert.Summary())
				}
				if len(problems) == 0 && len(alerts) == 0 {
					cli.Fprintf(w, "healthy: %s\n", describeSize(s))
				}
			})
			if err == nil && failure != nil {
				err = cli.ExitError{Code: exitImpaired, Err: failure}
			}

			return err
		},
	}

	cmd.Flags().BoolVar(&check, "check", false, "Print only the problems, and exit with 0 (healthy), 1 (impaired) or 2 (unreachable)")
	cmd.Flags().BoolVar(&requests, "requests", false, "With --check, also exit with 1 if a service is slow")
	return cmd
}

// hasFailed reports whether a service stays down until the user acts.
func hasFailed(s api.ServiceStatus) bool { return s.State == api.StateFailed && !s.Preview }

// Exit codes of status --check. A healthy cluster gives 0.
const (
	exitImpaired    = 1
	exitUnreachable = 2
)

func statusTable(w io.Writer, s api.Status, wide bool) {
	if s.ClusterID == "" {
		fmt.Fprintln(w, "This node is not in a cluster yet: create one with 'orchctl init', or join one with 'orchctl join ADDR'.")
		return
	}

	cli.Fprintf(w, "%s\n\n", healthSentence(s))
	for _, i := range s.Impaired {
		since := ""
		if !i.Since.IsZero() {
			since = " since " + i.Since.Local().Format(time.DateTime)
		}
		label := "IMPAIRED"
		if cli.IsHarmless(i) {
			label = "NOTE"
		}
		cli.Fprintf(w, "%s\t%s%s: %s\n\t%s\n", label, cli.DisplayName(i.What), since, cli.OneLine(i.Reason), i.Meaning)
	}

	alerts := cli.RequestAlerts(s.Services...)
	for _, a := range alerts {
		cli.Fprintf(w, "%s\t%s\n\t%s\n", strings.ToUpper(a.State), a.Summary(), cli.OneLine(a.Advice))
	}

	for _, note := range s.Notes {
		cli.Fprintf(w, "NOTE\t%s\n", note)
	}

	printUpgradeSteps(w, s.Upgrade)
	if len(s.Impaired) > 0 || len(alerts) > 0 || len(s.Notes) > 0 {
		fmt.Fprintln(w)
	}

	cli.ServiceTable(w, s.Services, wide)
	fmt.Fprintln(w)
	node.Table(w, s.Nodes)

	if len(s.Pending) > 0 {
		fmt.Fprintln(w, "\nNEXT ACTION\tDUE IN\tREASON")
	}

	for _, p := range s.Pending {
		in := "-" // not scheduled for a specific time
		if p.DueInMS > 0 {
			in = appspec.FormatDuration(time.Duration((p.DueInMS+999)/1000) * time.Second)
		}
		cli.Fprintf(w, "%s\t%s\t%s\n", p.What, in, cli.OneLine(p.Reason))
	}

	cli.Fprintf(w, "\nCluster\t%s\n", s.ClusterID)
	if s.WireGuard != "" {
		cli.Fprintf(w, "WireGuard\t%s\n", s.WireGuard)
	}

	cli.Fprintf(w, "Turns\t%s\n", s.TurnMode)
	if s.Votes.All > 0 {
		cli.Fprintf(w, "Quorum\t%s\n", describeQuorum(s))
	}

	cli.Fprintf(w, "Leader\t%s (term %d, commit index %d)\n", cmp.Or(s.Leader, "none"), s.Term, s.CommitIndex)
}

// isExplainedByService reports whether an impairment is about a service whose own status gives a cause.
func isExplainedByService(i api.Impairment, services []api.ServiceStatus) bool {
	if i.What != "service" && i.What != "dependency" {
		return false
	}
	name, _, _ := strings.Cut(i.Subject, "/")
	return slices.ContainsFunc(services, func(v api.ServiceStatus) bool { return v.Name == name && v.Cause != "" })
}

// healthSentence says how the cluster is, and what to do first.
func healthSentence(s api.Status) string {
	isImpaired := func(what, subject string) bool {
		return slices.ContainsFunc(s.Impaired, func(i api.Impairment) bool { return i.What == what && i.Subject == subject })
	}
	if isImpaired("excluded", "") { // no node shows that of another
		return "This node is excluded from the cluster, and shows its last known state: follow the advice below."
	}

	if s.Leader == "" {
		return "The cluster has no leader: requests are served, but nothing is rescheduled or scaled until quorum is restored; " +
			"start or repair the missing nodes."
	}

	var problems, updating []string
	advice := ""
	for _, n := range s.Nodes { // a scoped user gets no impairments of nodes
		if n.Status == fsm.NodeDead && !isImpaired("node", n.ID) {
			problems = append(problems, "node "+n.ID+" is down")
		}
	}

	for _, i := range s.Impaired {
		if !cli.NeedsAttention(i) || isExplainedByService(i, s.Services) {
			continue
		}
		advice = "follow the advice below"
		if i.What == "node" && i.Subject != "" {
			problems = append(problems, "node "+i.Subject+" is down")
		} else if i.Node != "" {
			problems = append(problems, fmt.Sprintf("node %s has the problem %q", i.Node, cli.DisplayName(i.What)))
		} else {
			problems = append(problems, strings.TrimSpace(cli.DisplayName(i.What)+" "+i.Subject)+" has a problem")
		}
	}

	for _, v := range s.Services {
		problem := ""
		switch {
		case v.Preview:
		case v.Cause != "" && v.State != api.StateUpdating:
			problem = strings.Replace(fmt.Sprintf("%s is %s", v.Name, v.State), " is failed", " has failed", 1)
		case v.Cause != "" && isImpaired("dependency", v.Name):
			problem = v.Name + " is blocked by a dependency"
		case isImpaired(api.ServiceDownImpairment, v.Name): // as during an update
			problem = v.Name + " is down"
		case v.Failing != nil || v.Slow != nil:
			problem = v.Name + " is " + cli.ServiceState(v, " and ")
		case cli.FailedRollout(v) != "" && v.State != api.StateStopped && v.State != api.StateRemoving:
			problem = "the last update of " + v.Name + " failed"
		case v.State == api.StateUpdating:
			updating = append(updating, v.Name+" is updating")
		}

		if problem != "" {
			problems, advice = append(problems, problem), cmp.Or(advice, fmt.Sprintf("run 'orchctl describe %s'", v.Name))
		}
	}

	switch {
	case len(problems) > 0:
		return fmt.Sprintf("The cluster needs attention (%s): %s.", firstThree(problems), cmp.Or(advice, "tell an administrator"))
	case len(updating) > 0:
		return fmt.Sprintf("Nothing has failed, and %s: watch it with 'orchctl ps'.", firstThree(updating))
	}

	advice = "there is nothing to do"
	if len(s.Notes) > 0 || len(s.Impaired) > 0 {
		advice = "see the notes below"
	}

	return fmt.Sprintf("The cluster is healthy (%s): %s.", describeSize(s), advice)
}

// describeSize counts the services, and the nodes that have not left.
func describeSize(s api.Status) string {
	members := 0
	for _, n := range s.Nodes {
		if n.Status != fsm.NodeLeft {
			members++
		}
	}
	return cli.Plural(members, "node") + ", " + cli.Plural(len(s.Services), "service")
}

func firstThree(list []string) string {
	if len(list) > 3 {
		return fmt.Sprintf("%s and %d more", strings.Join(list[:3], ", "), len(list)-3)
	}
	return strings.Join(list, ", ")
}

// describeQuorum describes how many more voters the cluster can lose.
func describeQuorum(s api.Status) string {
	v := s.Votes
	hasMajority := fsm.Majority(v.Able, v.All)
	have := fmt.Sprintf("%d of %d voters available", v.Able, v.All)
	switch {
	case !hasMajority && s.Leader != "": // a busy voter can miss the one short probe, and still vote
		return have + " to this node just now, but the cluster still has a leader"
	case !hasMajority:
		return have + ": no quorum, so no changes can be made"
	case v.MayLose > 0:
		return fmt.Sprintf("%s; the cluster can lose %d more and keep quorum", have, v.MayLose)
	case v.All < 3:
		return have + "; no fault tolerance (that needs three nodes)"
	}
	return have + "; losing one more blocks all changes until it is back"
}
