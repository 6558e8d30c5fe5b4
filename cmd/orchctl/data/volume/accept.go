package volume

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
)

// acceptWait is how long the node may take to confirm the accepted directory.
const acceptWait = time.Minute

func (a Commands) volumeAcceptCommand() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "accept NAME", Short: "Serve a volume although it went back in time", Args: cobra.ExactArgs(1),
		Long: `Serve a volume although its node has an older copy of it, as after a clone or a provider's snapshot.
This gives up the later writes. The standby copy may still have them, and will be replaced:
to use it instead, run 'orchctl volume restore'.`,
		Example: "  orchctl volume accept db-data",
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not prompt for confirmation")

	rule := selection.Rule{Kind: selection.Volumes, Args: 1, Changes: true, Destroys: selection.Always}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			list, err := c.Volumes(ctx, cli.WithoutSizes)
			if err != nil {
				return err
			}

			v, listed := await.FindVolume(list, args[0])
			switch {
			case !listed:
				return fmt.Errorf("%w: %q; expected a volume of scope cluster or a replica from 'orchctl volume ls'",
					fsm.ErrNoSuchVolume, args[0])
			case v.Status == api.VolumeReady:
				return a.PrintUnchanged(v, "volume %s is ready on %s", v.Name, v.Node)
			case !v.Outdated:
				return fmt.Errorf("volume %s did not go back in time, so there is nothing to accept (%s)",
					v.Name, v.Message)
			}

			cli.Fprintf(a.Stderr, "Volume %s: %s.\n", v.Name, v.Message)
			if v.Protection.Copy != nil {
				fmt.Fprintln(a.Stderr, "Its standby copy may have newer data, and will be replaced.")
			}

			if !yes {
				if err := a.AskConfirmation(cmd, "Serve the older data, and give up the later writes?"); err != nil {
					return err
				}
			}

			return a.acceptVolume(cmd.Context(), c, v)
		})
	})
}

func (a invocation) acceptVolume(ctx context.Context, c *api.Client, old api.VolumeInfo) error {
	request, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()

	if err := c.AcceptVolume(request, old.Name, old.Epoch); err != nil {
		return err
	}

	var v api.VolumeInfo
	err := await.Volumes(ctx, a.Session, c, acceptWait, func(list []api.VolumeInfo) (string, error) {
		var listed bool
		if v, listed = await.FindVolume(list, old.Name); !listed {
			return "", fsm.ErrNoSuchVolume
		}
		if v.Status != api.VolumeReady && v.Status != api.VolumeMoving {
			return v.Message, nil
		}
		return "", nil
	})
	if err != nil {
		return fmt.Errorf("volume %s is not ready: %w", old.Name, err)
	}

	if v.Epoch == old.Epoch {
		return a.PrintUnchanged(v, "the newer directory of volume %s is back on %s", v.Name, v.Node)
	}

	return a.PrintResult(v, "volume %s is ready on %s", v.Name, v.Node)
}
