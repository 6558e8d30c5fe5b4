package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
)

// Transfer returns 'orchctl transfer'.
func (a Commands) Transfer() *cobra.Command {
	return &cobra.Command{
		Use: "transfer [NODE]", Short: "Transfer leadership to another node", Args: cobra.MaximumNArgs(1), Example: "  orchctl transfer n2",
		ValidArgsFunction: a.CompleteNode,
		RunE: func(cmd *cobra.Command, args []string) error {
			to := ""
			if len(args) == 1 {
				to = args[0]
			}

			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				before, err := c.Status(ctx)
				if err != nil {
					return err
				}
				if err := c.Transfer(ctx, to); err != nil {
					return err
				}

				s, err := waitForNewLeader(ctx, c, before.Leader, to)
				if err != nil {
					return err
				}
				if s.Leader == before.Leader && s.Term == before.Term {
					return a.PrintUnchanged(map[string]string{"leader": s.Leader}, "%s is the leader", s.Leader)
				}
				return a.PrintResult(map[string]string{"leader": s.Leader}, "leadership transferred; the leader is now %s", s.Leader)
			})
		},
	}
}

// waitForNewLeader waits until the node reports that the node named to is the leader. If to is
// empty, it accepts any leader other than before.
func waitForNewLeader(ctx context.Context, c *api.Client, before, to string) (api.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, newLeaderTimeout)
	defer cancel()

	isExpected := func(leader string) bool {
		if to != "" {
			return leader == to
		}
		return leader != "" && leader != before
	}

	for {
		s, err := c.Status(ctx)
		if err == nil && isExpected(s.Leader) {
			return s, nil
		}

		if await.Sleep(ctx, newLeaderPollInterval) != nil {
			if cli.IsInterrupted(ctx) {
				return s, errors.New("the wait was interrupted; leadership was transferred: see 'orchctl status'")
			}
			return s, fmt.Errorf("leadership was transferred, but this node saw no new leader within %s (last known leader: %q): check 'orchctl status' and try again",
				newLeaderTimeout, s.Leader)
		}
	}
}

// newLeaderTimeout allows for ten elections in the lan profile. newLeaderPollInterval is a sixth of
// one election.
const (
	newLeaderTimeout      = 3 * time.Second
	newLeaderPollInterval = 50 * time.Millisecond
)
