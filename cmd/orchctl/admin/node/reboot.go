package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
)

func (a Commands) rebootCommand() *cobra.Command {
	var request api.RebootRequest
	var deadline, trafficDelay, wait time.Duration
	var yes, cancel bool
	cmd := &cobra.Command{
		Use: "reboot NODE... | --all | --cancel", Short: "Reboot the machines of nodes, one at a time",
		Long: `Reboot the machines of nodes, one at a time, for example after a kernel update.

Containers that can move do so first, and running jobs finish. Volumes stay, so their containers
stop until the machine is back. The next node follows when every container is healthy again and
the cluster has no new problem.

The cluster does the work, so it continues if this command is interrupted. Repeat the command
to watch it again, or stop it with --cancel.`,
		Example:           "  orchctl node reboot --all --dry-run\n  orchctl node reboot --all\n  orchctl node reboot n2 n3",
		ValidArgsFunction: a.CompleteNode,
		Args: func(_ *cobra.Command, args []string) error {
			namesNodes := len(args) > 0
			isValid := namesNodes != request.All
			if cancel {
				isValid = !namesNodes && !request.Dry
			}
			if !isValid {
				return errors.New("expected the names of nodes, or --all, or --cancel alone")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			request.RebootRequest = fsm.RebootRequest{
				ID: rand.Text(), Nodes: args, DeadlineMS: deadline.Milliseconds(), TrafficDelayMS: trafficDelay.Milliseconds(),
			}

			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				last, err := c.RebootProgress(ctx)
				switch {
				case err != nil:
					return err
				case cancel:
					return a.cancelReboot(ctx, c, last, request.Force)
				case last.Active():
					if err := checkSameReboot(ctx, c, last, request); err != nil {
						return err
					}
					request.ID = last.ID
					fmt.Fprintln(a.Stderr, "this reboot has already begun, and keeps the flags that it began with")
				default:
					if err := a.beginReboot(ctx, cmd, c, request, yes); err != nil || request.Dry {
						return err
					}
				}

				return a.watchReboot(cmd.Context(), c, request.ID, last.Index, wait)
			})
		},
	}

	flags := cmd.Flags()
	flags.BoolVar(&request.All, "all", false, "Reboot every node, the leader last")
	flags.BoolVar(&request.Dry, "dry-run", false, "Only show the plan")
	flags.BoolVar(&request.Force, "force", false,
		"Reboot even if that loses the quorum or a second replica; with --cancel, do not wait for a machine that is down")
	flags.BoolVar(&cancel, "cancel", false, "Stop the reboot in progress")
	flags.BoolVarP(&yes, "yes", "y", false, "Do not ask for confirmation")
	flags.DurationVar(&deadline, "deadline", 15*time.Minute, "Stop if one step takes longer: moving containers and finishing jobs, booting, or recovering")
	flags.DurationVar(&trafficDelay, "traffic-delay", 90*time.Second, "How long DNS failover and load balancers get to stop sending clients to a node")
	await.AddFlag(cmd, &wait, 24*time.Hour, "the last node is back")
	return cmd
}

// checkSameReboot returns an error unless the reboot in progress is of the requested nodes.
func checkSameReboot(ctx context.Context, c *api.Client, active fsm.RollingReboot, request api.RebootRequest) error {
	status, err := c.Status(ctx)
	if err != nil {
		return err
	}
	wanted := slices.Clone(request.Nodes)
	for _, n := range status.Nodes {
		if request.All && n.Status != fsm.NodeLeft {
			wanted = append(wanted, n.ID)
		}
	}
	slices.Sort(wanted)
	if request.Dry || !slices.Equal(wanted, slices.Sorted(slices.Values(active.Nodes))) {
		return fmt.Errorf("a reboot is in progress: watch it with 'orchctl node reboot %s', or stop it with 'orchctl node reboot --cancel'",
			strings.Join(active.Nodes, " "))
	}
	return nil
}

// beginReboot shows the plan and, unless the request is dry, asks and begins.
func (a Commands) beginReboot(
	ctx context.Context, cmd *cobra.Command, c *api.Client, request api.RebootRequest, yes bool,
) error {
	preview := request
	preview.Dry = true

	steps, err := c.Reboot(ctx, preview)
	if err != nil {
		return err
	}

	if request.Dry || a.Output != "json" {
		err = a.Print(steps, func(w io.Writer) { printRebootPlan(w, steps) })
	}

	request.All, request.Nodes = false, nil // exactly those that the user has seen
	for _, step := range steps {
		if len(step.Risks) > 0 && !request.Force {
			return fmt.Errorf("nothing was done: without %s, %s; use --force to reboot anyway", step.Node, step.Risks[0])
		}
		request.Nodes = append(request.Nodes, step.Node)
	}
	if err != nil || request.Dry {
		return err
	}
	if err := a.Confirm(cmd, yes, fmt.Sprintf("Reboot %s?", cli.Plural(len(steps), "machine"))); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout) // the prompt may have outlasted the first
	defer cancel()

	_, err = c.Reboot(ctx, request)
	return err
}

func printRebootPlan(w io.Writer, steps []api.RebootStep) {
	for i, step := range steps {
		cli.Fprintf(w, "%d. reboot %s\n", i+1, step.Node)
		if len(step.Moves) > 0 {
			cli.Fprintf(w, "   moves %s\n", strings.Join(step.Moves, ", "))
		}
		if len(step.Stops) > 0 {
			cli.Fprintf(w, "   stops %s; the other replicas go on\n", strings.Join(step.Stops, ", "))
		}

		for _, pause := range step.Pauses {
			cli.Fprintf(w, "   pauses %s\n", pause)
		}

		for _, risk := range step.Risks {
			cli.Fprintf(w, "   warning: %s\n", risk)
		}
	}
}

// watchReboot waits for the end of a reboot. A node that has just booted may report a state from before index.
func (a Commands) watchReboot(ctx context.Context, c *api.Client, id string, index uint64, wait time.Duration) error {
	if wait == 0 {
		return a.PrintResult(map[string]string{"id": id}, "the reboot is in progress; 'orchctl status' shows how far it is")
	}

	var last fsm.RollingReboot
	err := await.Poll(ctx, a.Session, c, wait, (*api.Client).RebootProgress, func(r fsm.RollingReboot) (string, error) {
		switch last = r; {
		case r.ID != id && r.Index <= index:
			return "the node is catching up", nil
		case r.ID != id:
			return "", errors.New("another reboot has begun; 'orchctl events' shows how this one ended")
		case r.Phase == fsm.RebootStopped:
			return "", fmt.Errorf("the reboot stopped at %s: %s\nfinished: %s; not begun: %s; see 'orchctl status'", r.Node(), r.Reason,
				cmp.Or(strings.Join(r.Nodes[:r.Done], " "), "none"), cmp.Or(strings.Join(r.Nodes[r.Done+1:], " "), "none"))
		case r.Active():
			return strings.TrimSuffix(fmt.Sprintf("%s (%d of %d) is %s: %s", r.Node(), r.Done+1, len(r.Nodes), r.Phase, r.Reason), ": "), nil
		}

		return "", nil
	})
	if err != nil && last.ID == id && last.Active() {
		err = fmt.Errorf("%w; stop it with 'orchctl node reboot --cancel'", err)
	}
	if err != nil {
		return err
	}

	return a.PrintResult(map[string]any{"id": id, "rebooted": last.Nodes}, "rebooted %s", strings.Join(last.Nodes, ", "))
}

func (a Commands) cancelReboot(ctx context.Context, c *api.Client, r fsm.RollingReboot, force bool) error {
	if err := c.CancelReboot(ctx, force); err != nil { // in any case, because r may come from a node that is cut off
		return err
	}
	if !r.Active() {
		return a.PrintUnchanged(map[string]string{}, "no reboot is in progress")
	}
	message := "canceled the reboot; %s takes containers again"
	if r.Phase == fsm.RebootStopping || r.Phase == fsm.RebootBooting {
		message = "canceled the reboot; %s may already be shutting down, but no other node will"
	}
	return a.PrintResult(map[string]string{"canceled": r.ID}, message, r.Node())
}
