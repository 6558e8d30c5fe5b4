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

// Offer completes an argument with the names that a node lists.
func (s *Session) Offer(cmd *cobra.Command, prefix string,
	list func(context.Context, *api.Client) ([]string, error)) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), CompleteTimeout)
	defer cancel()
	c, err := s.Connect(ctx)
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	defer c.Close()
	names, err := list(ctx, c)
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return WithPrefix(names, prefix), cobra.ShellCompDirectiveNoFileComp
}

// WithPrefix returns the names that begin with prefix.
func WithPrefix(names []string, prefix string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

// CompleteNode completes the first argument with the name of a node.
func (s *Session) CompleteNode(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return s.Offer(cmd, prefix, func(ctx context.Context, c *api.Client) (names []string, err error) {
		status, err := c.Status(ctx)
		for _, n := range status.Nodes {
			names = append(names, n.ID)
		}
		return names, err
	})
}

// CompleteRoles completes a flag whose value is a role.
var CompleteRoles = cobra.FixedCompletions(
	[]string{string(fsm.RoleRead), string(fsm.RoleDeploy), string(fsm.RoleAdmin)},
	cobra.ShellCompDirectiveNoFileComp)
