// Package deployment has the commands that list the deployments of a project or the revisions of a
// service, and that roll either back. Package apply makes new ones.
package deployment

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

type invocation struct{ selection.Invocation }

// bindWithProjectAdvice is selection.Bind for a command that takes a service, or a project in -p. It
// points to that flag if the argument is no service, but a project.
func (a Commands) bindWithProjectAdvice(cmd *cobra.Command, rule selection.Rule,
	handler func(invocation, []string) error) *cobra.Command {
	run := selection.Bind(cmd, a.Session, rule, handler).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := run(cmd, args)
		if len(args) != 1 || !errors.Is(err, fsm.ErrNoSuchService) {
			return err
		}

		var projects []api.ProjectInfo
		a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			projects, _ = c.Projects(ctx) // only the advice needs them
			return nil
		})
		if slices.ContainsFunc(projects, func(p api.ProjectInfo) bool { return p.Name == args[0] }) {
			return fmt.Errorf("%w: %q; for the project of that name, pass '-p %[2]s' instead",
				fsm.ErrNoSuchService, args[0])
		}
		return err
	}

	return cmd
}

// GroupChanges makes the changes of a command one deployment in each project.
func GroupChanges(cmd *cobra.Command, command, why string) {
	request := fsm.DeploymentRequest{ID: rand.Text(), Command: command, Why: why}
	cmd.SetContext(api.WithDeployment(cmd.Context(), request))
}

// WaitForRollouts waits until the rollouts have ended, unless wait is 0.
func WaitForRollouts(a selection.Invocation, cmd *cobra.Command, rollouts []*await.Rollout, wait time.Duration) error {
	if wait == 0 || len(rollouts) == 0 {
		return nil
	}
	return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
		cluster, _ := c.Overview(ctx) // only the advice needs it
		var projects []string
		for _, r := range rollouts {
			projects = append(projects, cluster.Services[r.Service].Project)
		}
		err := await.Revisions(cmd.Context(), a.Session, c, rollouts, wait)
		return await.WithDataAdvice(cmd.Context(), a.Session, c, err, projects...)
	})
}

// WaitForHealthChecks ends a command that began to wait at the given time, unless wait is 0.
func WaitForHealthChecks(a selection.Invocation, cmd *cobra.Command, services []string, began time.Time,
	wait time.Duration) error {
	if wait == 0 {
		return nil
	}
	return a.WithClient(cmd, func(_ context.Context, c *api.Client) error {
		return await.HealthChecks(cmd.Context(), a.Session, c, services, began, wait)
	})
}

// HistoryAdvice says that the result of a rollout is unknown, unless the command waits for it.
func HistoryAdvice(historyArgs string, wait time.Duration) string {
	if wait != 0 {
		return ""
	}
	return "; " + await.UnknownResult(historyArgs)
}
