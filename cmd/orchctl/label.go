package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
)

func (a *app) labelCommand() *cobra.Command {
	return &cobra.Command{
		Use: "label NODE KEY=VALUE… KEY-…", Short: "Give a node labels, or take them away with a dash", Args: cobra.MinimumNArgs(2),
		Long: `Give a node labels, or take them away with a dash. A service whose file says nodes: {disk: ssd}
runs on nodes with that label only. Containers of every service are spread over the values of
the label zone first.`,
		Example: "  orchctl label n1 disk=ssd zone=eu-west-1a\n  orchctl label n1 disk-",
		RunE: func(cmd *cobra.Command, args []string) error {
			l := api.Labels{Set: map[string]string{}}
			for _, arg := range args[1:] {
				if k, v, ok := strings.Cut(arg, "="); ok {
					l.Set[k] = v
				} else if k, ok := strings.CutSuffix(arg, "-"); ok && k != "" {
					l.Drop = append(l.Drop, k)
				} else {
					return fmt.Errorf("%q: write %s=VALUE to set it, or %s- to take it away", arg, arg, arg)
				}
			}
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				if err := c.LabelNode(ctx, args[0], l); err != nil {
					return err
				}
				return a.printResult(map[string]string{"labelled": args[0]}, "node %s is labelled; 'orchctl nodes' shows how", args[0])
			})
		},
	}
}
