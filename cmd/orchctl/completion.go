package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/fsm"
)

// completeTimeout is the longest that a user waits after pressing Tab.
const completeTimeout = time.Second

// withCompletion adds shell completion to cmd: names for the first argument, and the fixed values
// in second for the second.
func (a *app) withCompletion(cmd *cobra.Command, names func(api.Status) []string, second ...string) *cobra.Command {
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		var all []string
		switch len(args) {
		case 0:
			ctx, cancel := context.WithTimeout(cmd.Context(), completeTimeout)
			defer cancel()
			c, err := a.client(ctx)
			if err != nil {
				return nil, cobra.ShellCompDirectiveError
			}
			defer c.Close()
			s, err := c.Status(ctx)
			if err != nil {
				return nil, cobra.ShellCompDirectiveError
			}
			all = names(s)
		case 1:
			all = second
		}
		return slices.DeleteFunc(all, func(s string) bool { return !strings.HasPrefix(s, prefix) }), cobra.ShellCompDirectiveNoFileComp
	}
	return cmd
}

// withVolumeCompletion adds shell completion to cmd: volumes for the first argument, and nodes for
// its --node flag or else its second argument.
func (a *app) withVolumeCompletion(cmd *cobra.Command) *cobra.Command {
	nodes := a.withCompletion(&cobra.Command{}, nodeNames).ValidArgsFunction
	hasFlag := cmd.Flags().Lookup("node") != nil
	if hasFlag {
		cmd.RegisterFlagCompletionFunc("node", func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
			return nodes(cmd, nil, prefix)
		})
	}
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		switch {
		case len(args) == 0:
			return a.volumeNames(cmd.Context(), prefix)
		case len(args) == 1 && !hasFlag:
			return nodes(cmd, nil, prefix)
		}
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return cmd
}

func (a *app) volumeNames(ctx context.Context, prefix string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(ctx, completeTimeout)
	defer cancel()
	c, err := a.client(ctx)
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	defer c.Close()
	list, err := c.Volumes(ctx, false)
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	for _, v := range list {
		if strings.HasPrefix(v.Name, prefix) {
			names = append(names, v.Name)
		}
	}
	return slices.Compact(names), cobra.ShellCompDirectiveNoFileComp
}

func nodeNames(s api.Status) (out []string) {
	for _, n := range s.Nodes {
		out = append(out, n.ID)
	}
	return out
}

var completeRoles = cobra.FixedCompletions([]string{string(fsm.RoleRead), string(fsm.RoleDeploy), string(fsm.RoleAdmin)},
	cobra.ShellCompDirectiveNoFileComp)
