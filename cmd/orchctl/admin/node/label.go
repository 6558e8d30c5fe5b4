package node

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
)

// Label returns 'orchctl label'.
func (a Commands) Label() *cobra.Command {
	return &cobra.Command{
		Use: "label NODE KEY=VALUE… KEY-…", Short: "Add or remove node labels", Args: cobra.MinimumNArgs(2),
		Long: `Add or remove node labels. KEY=VALUE sets a label, and KEY- removes it.

A service with nodes: {disk: ssd} in its spec only runs on nodes with that label. The
containers of every service are first spread across the values of the zone label.`,
		Example:           "  orchctl label n1 disk=ssd zone=eu-west-1a\n  orchctl label n1 disk-",
		ValidArgsFunction: a.CompleteNode,
		RunE: func(cmd *cobra.Command, args []string) error {
			l := api.Labels{Set: map[string]string{}}
			for _, arg := range args[1:] {
				if k, v, ok := strings.Cut(arg, "="); ok {
					l.Set[k] = v
				} else if k, ok := strings.CutSuffix(arg, "-"); ok && k != "" {
					l.Drop = append(l.Drop, k)
				} else {
					return fmt.Errorf("invalid label %q: use %s=VALUE to set it, or %s- to remove it", arg, arg, arg)
				}
			}

			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				unchanged, err := c.RunChange(ctx, func(ctx context.Context) error {
					return c.LabelNode(ctx, args[0], l)
				})
				if err != nil {
					return err
				}

				message := "updated the labels of node %s; see 'orchctl node ls'"
				if unchanged {
					message = "the labels of node %s are as requested"
				}

				return a.PrintState(unchanged, map[string]string{"labelled": args[0]}, message, args[0])
			})
		},
	}
}
