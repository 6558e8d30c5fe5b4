package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/fsm"
)

// CompleteTimeout is the longest that a user waits after pressing Tab.
const CompleteTimeout = time.Second

// WithCompletion adds shell completion to cmd: names for the first argument, and the fixed values
// in second for the second.
func (s *Session) WithCompletion(cmd *cobra.Command, names func(api.Status) []string, second ...string) *cobra.Command {
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		var all []string
		switch len(args) {
		case 0:
			ctx, cancel := context.WithTimeout(cmd.Context(), CompleteTimeout)
			defer cancel()
			c, err := s.Connect(ctx)
			if err != nil {
				return nil, cobra.ShellCompDirectiveError
			}
			defer c.Close()
			status, err := c.Status(ctx)
			if err != nil {
				return nil, cobra.ShellCompDirectiveError
			}
			all = names(status)
		case 1:
			all = second
		}
		return slices.DeleteFunc(all, func(v string) bool { return !strings.HasPrefix(v, prefix) }), cobra.ShellCompDirectiveNoFileComp
	}
	return cmd
}

// WithVolumeCompletion adds shell completion to cmd: volumes for the first argument, and nodes for
// its --node flag or else its second argument.
func (s *Session) WithVolumeCompletion(cmd *cobra.Command) *cobra.Command {
	nodes := s.WithCompletion(&cobra.Command{}, NodeNames).ValidArgsFunction
	hasFlag := cmd.Flags().Lookup("node") != nil
	if hasFlag {
		cmd.RegisterFlagCompletionFunc("node", func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
			return nodes(cmd, nil, prefix)
		})
	}
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		switch {
		case len(args) == 0:
			return s.volumeNames(cmd.Context(), prefix)
		case len(args) == 1 && !hasFlag:
			return nodes(cmd, nil, prefix)
		}
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return cmd
}

func (s *Session) volumeNames(ctx context.Context, prefix string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(ctx, CompleteTimeout)
	defer cancel()
	c, err := s.Connect(ctx)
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

// NodeNames lists the nodes in s.
func NodeNames(s api.Status) (out []string) {
	for _, n := range s.Nodes {
		out = append(out, n.ID)
	}
	return out
}

// CompleteRoles completes a flag whose value is a role.
var CompleteRoles = cobra.FixedCompletions([]string{string(fsm.RoleRead), string(fsm.RoleDeploy), string(fsm.RoleAdmin)},
	cobra.ShellCompDirectiveNoFileComp)
