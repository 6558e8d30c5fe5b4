package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
)

const (
	// wireGuardWait is the default of --timeout while the tunnel starts.
	wireGuardWait = time.Minute
	wireGuardPoll = 500 * time.Millisecond
)

// wireGuardStatus is the output of the wireguard commands.
type wireGuardStatus struct {
	Mode     fsm.WireGuardMode `json:"mode"`
	Problems []string          `json:"problems,omitempty"`

	unchanged bool // the command has found this mode
}

func (s wireGuardStatus) String() string {
	text := "WireGuard is " + string(s.Mode)
	if s.Mode != fsm.WireGuardOn {
		text += ": requests between nodes are not encrypted"
	}
	return strings.Join(append([]string{text}, s.Problems...), "\n  ")
}

// WireGuard returns 'orchctl wireguard'.
func (a Commands) WireGuard() *cobra.Command {
	subcommand := func(use, short string, run func(context.Context, *api.Client) (wireGuardStatus, error)) *cobra.Command {
		return &cobra.Command{
			Use: use, Short: short, Args: cobra.NoArgs, Example: "  orchctl wireguard " + use,
			RunE: func(cmd *cobra.Command, _ []string) error {
				if use == "on" && !cmd.Flags().Changed("timeout") {
					a.Timeout = wireGuardWait
				}

				return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
					s, err := run(ctx, c)
					if err != nil {
						return err
					}
					return a.PrintState(s.unchanged, s, "%s", s)
				})
			},
		}
	}

	return cli.ParentCommand("wireguard", "Encrypt requests between nodes (on, off, status)",
		subcommand("on", "Turn the tunnel on, and wait until every node uses it", a.turnWireGuardOn),
		subcommand("off", "Send requests between nodes unencrypted", func(ctx context.Context, c *api.Client) (wireGuardStatus, error) {
			unchanged, err := c.RunChange(ctx, func(ctx context.Context) error {
				return c.SetWireGuard(ctx, fsm.WireGuardOff)
			})
			return wireGuardStatus{Mode: fsm.WireGuardOff, unchanged: unchanged}, err
		}),
		subcommand("status", "Show whether the tunnel is on, and its problems", readWireGuardStatus))
}

func readWireGuardStatus(ctx context.Context, c *api.Client) (wireGuardStatus, error) {
	status, err := c.Status(ctx)
	s := wireGuardStatus{Mode: cmp.Or(status.WireGuard, fsm.WireGuardOff)}
	for _, i := range status.Impaired {
		if i.What == api.WireGuardImpairment {
			s.Problems = append(s.Problems, i.Reason)
		}
	}
	return s, err
}

func (a Commands) turnWireGuardOn(ctx context.Context, c *api.Client) (wireGuardStatus, error) {
	last := wireGuardStatus{Mode: fsm.WireGuardStarting}
	unchanged, err := c.RunChange(ctx, func(ctx context.Context) error { return c.SetWireGuard(ctx, fsm.WireGuardOn) })
	if err != nil {
		return last, err
	}

	for progress := await.NewProgress(a.Session); ; progress.Show(last.String()) {
		if await.Sleep(ctx, wireGuardPoll) != nil {
			return last, fmt.Errorf("stopped waiting, but the nodes keep trying. %s", last)
		}

		switch s, err := readWireGuardStatus(ctx, c); {
		case err == nil && s.Mode == fsm.WireGuardOn && len(s.Problems) == 0:
			s.unchanged = unchanged
			return s, nil
		case err == nil && s.Mode == fsm.WireGuardOff:
			return s, errors.New("another command has turned WireGuard off again")
		case err == nil:
			last = s
		case len(last.Problems) == 0:
			last.Problems = []string{err.Error()}
		}
	}
}
