package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
)

// moveResult is what `volume move` prints as JSON.
type moveResult struct {
	api.MovePlan
	Done bool `json:"done"`
}

func (a Commands) volumeMoveCommand() *cobra.Command {
	var abandon, yes bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "move NAME NODE", Aliases: []string{"mv"}, Short: "Move a volume and its containers to another node", Args: cobra.ExactArgs(2),
		Long: `Move a volume and its containers to another node. The data is copied while the services run.
Then the services pause, the rest is copied and verified, and they start on NODE. If anything fails
before that, they continue where they were. The old copy is kept for a day.

With --abandon-data nothing is copied: the volume continues with the directory of that name on NODE,
or as a new volume if there is none. Use it when the data is lost, or to choose one of several
directories.`,
		Example: "  orchctl volume move db-data n2\n  orchctl volume move etcd-data.2 n4 --wait 0\n  orchctl volume move db-data n3 --abandon-data",
	}

	cmd.Flags().BoolVar(&abandon, "abandon-data", false, "Discard the volume's data and use whatever NODE has")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not prompt before abandoning data")
	await.AddFlag(cmd, &wait, 6*time.Hour, "the volume is ready on NODE")

	rule := selection.Rule{Kind: selection.Volumes, Args: 1, Changes: true, Destroys: func() bool { return abandon }}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		name, req := args[0], api.MoveRequest{To: args[1]}
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			if abandon {
				return a.abandonVolume(ctx, cmd, c, name, req, yes, wait)
			}

			plan, err := c.MoveVolume(ctx, name, req)
			if err != nil {
				return err
			}

			a.describeMove(plan)
			if wait == 0 && plan.Copies {
				return a.PrintResult(moveResult{plan, false}, "volume %s is moving to %s; watch it with 'orchctl volume ls'",
					name, plan.To)
			}
			return a.waitForMove(cmd, c, moveWatch{plan: plan, names: append([]string{name}, plan.Along...)}, wait)
		})
	})
}

func (a invocation) describeMove(plan api.MovePlan) {
	if !plan.Copies || a.Output == "json" {
		return
	}
	fmt.Fprintf(a.Stdout, "moving volume %s from %s to %s\n", plan.Volume.Name, plan.Volume.Node, plan.To)
	if len(plan.Along) > 0 {
		fmt.Fprintf(a.Stdout, "volumes that move with it: %s\n", strings.Join(plan.Along, ", "))
	}
	if len(plan.Pauses) > 0 {
		fmt.Fprintf(a.Stdout, "services that pause for the last part of the copy: %s\n", strings.Join(plan.Pauses, ", "))
	}
	if plan.TargetHasData {
		fmt.Fprintf(a.Stdout, "%s has an unused directory of that name, which is set aside\n", plan.To)
	}
}

func (a invocation) abandonVolume(
	ctx context.Context, cmd *cobra.Command, c *api.Client, name string, req api.MoveRequest, yes bool,
	wait time.Duration,
) error {
	plan, err := c.AbandonVolume(ctx, name, api.MoveRequest{To: req.To, Dry: true})
	if err != nil {
		return err
	}

	a.describeAbandon(plan)
	if err := a.Confirm(cmd, yes, fmt.Sprintf("Abandon the data of %s?", name)); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout)
	defer cancel()

	req.Epoch = &plan.Volume.Epoch
	if plan, err = c.AbandonVolume(ctx, name, req); err != nil {
		return err
	}
	if wait == 0 {
		return a.PrintResult(moveResult{plan, false}, "volume %s belongs to %s now; watch it with 'orchctl volume ls'", name, plan.To)
	}

	return a.waitForMove(cmd, c, moveWatch{plan: plan, names: []string{name}, abandoned: true}, wait)
}

func (a invocation) describeAbandon(plan api.MovePlan) {
	v := plan.Volume
	switch {
	case v.Node == "":
		fmt.Fprintf(a.Stderr, "This discards all data of %s that is not on %s (%s).\n", v.Name, plan.To, v.Message)
	case v.Status == api.VolumeReady:
		fmt.Fprintf(a.Stderr, "This discards the data of %s on %s, although it is intact. Without --abandon-data it would be moved.\n",
			v.Name, v.Node)
	default:
		fmt.Fprintf(a.Stderr, "This discards the data of %s on %s (%s).\n", v.Name, v.Node, v.Message)
	}

	if plan.TargetHasData {
		fmt.Fprintf(a.Stderr, "%s has a directory of that name: the volume will use its content.\n", plan.To)
	} else {
		fmt.Fprintf(a.Stderr, "%s has no data under that name: the volume starts empty.\n", plan.To)
	}

	if plan.KeptCopy != "" {
		fmt.Fprintf(a.Stderr, "The standby copy is kept: 'orchctl volume restore' reads it until the next copy, "+
			"and then it goes to %s.\n", plan.KeptCopy)
	}
	if len(plan.Pauses) > 0 {
		fmt.Fprintf(a.Stderr, "Affected services: %s.\n", strings.Join(plan.Pauses, ", "))
	}
	if len(plan.Along) > 0 {
		fmt.Fprintf(a.Stderr, "Its services wait until these volumes are on %s too: %s.\n", plan.To, strings.Join(plan.Along, ", "))
	}
}

// moveWatch determines from the list of volumes whether a move has finished.
type moveWatch struct {
	plan      api.MovePlan
	names     []string
	abandoned bool
}

// check returns what is still pending, or why the move has failed.
func (m moveWatch) check(list []api.VolumeInfo) (pending string, err error) {
	for _, name := range m.names {
		v, ok := await.FindVolume(list, name)
		arrived := slices.Contains(v.Nodes(), m.plan.To) && (v.Epoch > m.plan.After || !m.abandoned)
		switch {
		case !ok:
			return "", fmt.Errorf("volume %s was removed meanwhile", name)
		case !arrived && v.Failure.ID > m.plan.After:
			return "", errors.New(v.Failure.Reason + "; it stays on " + v.Node)
		case !arrived && v.Epoch > m.plan.After:
			return "", fmt.Errorf("another command moved %s to %s", name, v.Node)
		case arrived && v.Status == api.VolumeMissing:
			return "", fmt.Errorf("%s does not have the data of %s: see 'orchctl events'", v.Node, name)
		case arrived && v.Status == api.VolumeReady:
		case arrived && v.Status == api.VolumeNotCreated && !(m.abandoned && m.plan.TargetHasData):
		case pending == "":
			pending = v.Message
		}
	}

	return pending, nil
}

func (a invocation) waitForMove(cmd *cobra.Command, c *api.Client, watch moveWatch, wait time.Duration) error {
	name, to := watch.plan.Volume.Name, watch.plan.To
	last := watch.plan.Volume
	if wait == 0 { // nothing is copied, so the move is already complete
		wait = a.Timeout
	}

	err := await.Volumes(cmd.Context(), a.Session, c, wait, func(list []api.VolumeInfo) (string, error) {
		last, _ = await.FindVolume(list, name)
		return watch.check(list)
	})
	switch result := (moveResult{watch.plan, true}); {
	case err != nil:
		return fmt.Errorf("move volume %s to %s: %w", name, to, err)
	case last.Status == api.VolumeNotCreated:
		return a.PrintResult(result, "volume %s has no data, and will be created on %s when a container needs it", name, to)
	default:
		unchanged := !watch.plan.Copies && !watch.abandoned && slices.Contains(watch.plan.Volume.Nodes(), to)
		return a.PrintState(unchanged, result, "volume %s is ready on %s", name, to)
	}
}
