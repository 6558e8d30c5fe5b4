package volume

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
)

// verifyResult is what `volume verify` prints as JSON.
type verifyResult struct {
	Volume string `json:"volume"`
	// Passed is false if the command did not wait.
	Passed bool `json:"passed"`
}

func (a Commands) volumeVerifyCommand() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "verify NAME", Short: "Check a volume's standby copy and newest backup now", Args: cobra.ExactArgs(1),
		Long: `Check a volume's standby copy against its checksums, and read its newest backup from the repository.
The command fails if either is damaged. The service is not affected.

If the volume has backup.verify, the backup is restored into a temporary directory, on another node
if there is one, and that command runs on it. Without a repository, it runs on the standby copy.

All of this also happens by itself: backup.verify daily, and by default the rest weekly.`,
		Example: "  orchctl volume verify db-data\n  orchctl volume verify db-data --wait 0",
	}

	await.AddFlag(cmd, &wait, fsm.VerifyTimeout, "the verification has ended")
	rule := selection.Rule{Kind: selection.Volumes, Args: 1, Changes: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		name := args[0]
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			requested, err := c.VerifyVolume(ctx, name)
			if err != nil {
				return err
			}
			if wait == 0 {
				return a.PrintResult(verifyResult{name, false},
					"volume %s will be verified; watch it with 'orchctl backup status'", name)
			}

			err = await.Verified(cmd.Context(), a.Session, c, name, requested, time.Now().Add(wait), wait)
			if err != nil {
				return fmt.Errorf("verify volume %s: %w", name, err)
			}

			return a.PrintResult(verifyResult{name, true}, "volume %s passed its verification", name)
		})
	})
}

// protectionColumns returns the cells COPY, BACKUP and VERIFIED of `volume ls`, each ending in a tab.
func protectionColumns(p api.VolumeProtection) (cells string) {
	for _, stage := range []*api.BackupStageInfo{p.Copy, p.Backup, p.Verification} {
		if stage == nil {
			cells += "-\t"
			continue
		}
		cell := "never"
		if stage.AgeSeconds != nil {
			cell = api.FormatAge(time.Duration(*stage.AgeSeconds)*time.Second) + " ago"
		}
		if stage.Failure != "" {
			cell += " (failing)"
		} else if stage.Overdue {
			cell += " (overdue)"
		}
		cells += cell + "\t"
	}
	return cells
}
