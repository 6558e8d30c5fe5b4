package node

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm/appspec"
)

const defaultDrainDeadline = 10 * time.Minute

const abandonHelp = "Leave behind the data of volumes that have no scope and of images' VOLUMEs, " +
	"and images that no other node has"

// Drain returns 'orchctl drain'.
func (a Commands) Drain() *cobra.Command {
	var deadline, wait time.Duration
	var abandon bool
	cmd := &cobra.Command{
		Use: "drain NODE", Short: "Move all containers and volumes off a node for maintenance", Args: cobra.ExactArgs(1),
		Long: `Move all containers and volumes off a node for maintenance. It stays in the cluster.

Each container is replaced before it stops. A volume of scope cluster or replica is copied
while its service runs; the service then pauses for the last changes. A container whose data
cannot move stays on the node, and 'orchctl status' says why.

The replicas of a volume of scope replica stop one at a time, and never while another is out.
One that no other node can take is stopped, keeps its volume, and starts again at the undrain.`,
		Example:           "  orchctl drain n2 --wait 15m\n  orchctl node undrain n2",
		ValidArgsFunction: a.CompleteNode,
		RunE: func(cmd *cobra.Command, args []string) error {
			if deadline < time.Millisecond {
				return fmt.Errorf("--deadline %s: expected a duration of at least 1ms, such as 10m", appspec.FormatDuration(deadline))
			}

			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				drain := c.DrainNode
				if abandon {
					drain = c.DrainNodeAbandoningData
				}

				var before []api.Row
				var err error
				if wait > 0 {
					before, err = c.PSAll(ctx)
				}
				if err == nil {
					err = drain(ctx, args[0], deadline)
				}
				if err != nil {
					return err
				}
				if wait > 0 {
					return a.waitForDrain(cmd.Context(), c, args[0], before, wait)
				}

				result := map[string]any{"draining": args[0], "deadline_ms": deadline.Milliseconds()}
				notes := drainNotes(ctx, c, args[0], result)
				return a.PrintResult(result,
					"node %s is draining: its containers move one at a time; any left after %s move at once; add --wait to learn when it is empty, cancel with 'orchctl node undrain %s'%s",
					args[0], appspec.FormatDuration(deadline), args[0], notes)
			})
		},
	}

	cmd.Flags().DurationVar(&deadline, "deadline", defaultDrainDeadline,
		"After this time, move the remaining containers without waiting for replacements; volumes are still copied")
	cmd.Flags().BoolVar(&abandon, "abandon-data", false, abandonHelp)
	await.AddFlag(cmd, &wait, 0, "the node can be switched off")
	return cmd
}

func (a Commands) waitForDrain(
	ctx context.Context, c *api.Client, node string, before []api.Row, limit time.Duration,
) error {
	if err := await.Drain(ctx, a.Session, c, node, before, limit); err != nil {
		return err
	}
	return a.PrintResult(map[string]string{"drained": node},
		"node %s is drained; you can switch it off once no DNS record or load balancer sends it clients. Afterwards, run 'orchctl node undrain %[1]s'", node)
}

// drainNotes returns lines about what blocks a draining node, and about its data. It also adds the
// blocker to result, for the JSON output.
func drainNotes(ctx context.Context, c *api.Client, node string, result map[string]any) (lines string) {
	status, _ := c.Status(ctx) // best effort: the command has succeeded, and 'orchctl status' shows the same
	for _, n := range status.Nodes {
		if n.ID == node && n.Blocked != "" {
			result["blocked"] = n.Blocked
			lines += "\nwarning: the drain cannot finish yet: " + n.Blocked
		}
		if n.ID == node && n.Data != "" {
			lines += "\nnote: " + n.Data
		}
	}
	return lines
}

// lostVolumeWarnings returns a line for each volume whose data is unreachable.
func lostVolumeWarnings(ctx context.Context, c *api.Client) (lines string) {
	status, _ := c.Status(ctx) // as in drainNotes
	for _, i := range status.Impaired {
		if i.What == "volume" {
			lines += fmt.Sprintf("\nwarning: volume: %s; %s", i.Reason, i.Meaning)
		}
	}
	return lines
}

// Undrain returns 'orchctl undrain'.
func (a Commands) Undrain() *cobra.Command {
	return &cobra.Command{
		Use: "undrain NODE", Short: "Allow containers on a drained node again", Args: cobra.ExactArgs(1), Example: "  orchctl undrain n2",
		ValidArgsFunction: a.CompleteNode,
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, args []string) error {
			unchanged, err := c.RunChange(ctx, func(ctx context.Context) error { return c.UndrainNode(ctx, args[0]) })
			if err != nil {
				return err
			}
			message := "node %s accepts containers again; those that can be rebalanced move back one at a time"
			if unchanged {
				message = "node %s is not drained"
			}
			return a.PrintState(unchanged, map[string]string{"undrained": args[0]}, message, args[0])
		}),
	}
}
