package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// joinWait lets a slow machine replay the longest log.
const joinWait = 2 * time.Minute

// Join returns 'orchctl join'.
func (a Commands) Join() *cobra.Command {
	var token, file string
	cmd := &cobra.Command{
		Use: "join ADDR", Short: "Join this node to an existing cluster", Args: cobra.ExactArgs(1),
		Long: `Join this node to an existing cluster. ADDR is the IP of a member, or the IP:PORT of its API.

The join token is read from --token, --token-file or stdin. To get it, run 'orchctl token show'
on a member; 'orchctl init' also prints it. If a node has a public address, first run
'orchctl wireguard on' or 'off' on a member.

The command waits until the node has caught up and votes, for at most --timeout (default 2m).
If it is interrupted, run it again. A node that was admitted says so, and becomes a voter by itself.

On a node that is already a member, join takes no token, and tells it the new address of another
member. That is needed if most machines have new IP addresses. Switch the old machines off first
if the new ones are copies of them. A copy that has run beside its original stays out until you run
join on it. In a script or through ssh, redirect stdin from /dev/null.`,
		Example: "  orchctl join 10.0.0.1:7480 --token orch1-...\n  ssh 10.0.0.1 orchctl token show -q | orchctl join 10.0.0.1:7480",
		RunE: func(cmd *cobra.Command, args []string) error {
			if token != "" && file != "" {
				return errors.New("--token and --token-file cannot be used together")
			}

			// A member needs no prompt. A piped token is still sent, so that a script on a clone is refused.
			wouldPrompt := token == "" && file == "" && cli.StdinIsTerminal(cmd)
			skipPrompt := wouldPrompt && a.isMember(cmd)
			if token == "" && !skipPrompt {
				text, err := cli.PromptSecret(file, cmd.InOrStdin(), a.Stderr, "Token")
				if err != nil {
					return fmt.Errorf("--token-file: %w", err)
				}
				token = text
			}

			return a.WithSlowClient(cmd, joinWait, func(ctx context.Context, c *api.Client) error {
				adm, err := c.Join(ctx, args[0], token)
				if err != nil {
					return err
				}
				if len(adm.Missing) > 0 {
					return a.PrintResult(adm, "Found the member at %s, but not yet %s. Repeat the command now for each that has moved.\n"+
						"A leader declares missing nodes dead, and 'if_lost: restore' then replaces their volumes with older copies.",
						args[0], strings.Join(adm.Missing, ", "))
				}

				return a.PrintResult(adm, "Joined cluster %s, which has %s. List them with 'orchctl node ls'.",
					adm.ClusterID, cli.Plural(len(adm.Nodes), "node"))
			})
		},
	}

	cmd.Flags().StringVar(&token, "token", "", "Join token (visible to other users of this machine while the command runs)")
	cmd.Flags().StringVar(&file, "token-file", "", "File with the join token (- for stdin)")
	return cmd
}

// isMember is false for a node that does not respond. The join itself then reports that.
func (a Commands) isMember(cmd *cobra.Command) bool {
	var status api.Status
	err := a.WithClient(cmd, func(ctx context.Context, c *api.Client) (err error) {
		status, err = c.Status(ctx)
		return err
	})
	return err == nil && status.ClusterID != ""
}
