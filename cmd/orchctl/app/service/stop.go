package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
)

// Stop returns 'orchctl stop'.
func (a Commands) Stop() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "stop [SERVICE…]", Short: "Stop services or a project, keeping specs and data",
		Long: `Stop all containers of a service, keeping its spec and data. The service stays stopped
until 'orchctl start', even after 'orchctl apply'. 'orchctl run' still works.

Without SERVICE, the whole project is stopped, each service before those that it depends on.`,
		Example: "  orchctl stop db\n  orchctl stop db --wait 0\n  orchctl stop -p shop-staging",
	}
	await.AddFlag(cmd, &wait, 5*time.Minute, "all containers have stopped")

	rule := selection.Rule{Args: selection.AllArgs, Changes: true, Whole: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		stages, err := a.StagesOf(cmd, args, "Stop")
		if err != nil {
			return err
		}
		slices.Reverse(stages)
		return selection.UntilFailure(stages, "stopped", func(services []string) error { return a.stopServices(cmd, services, wait) })
	})
}

// changeServices requests a change of all services before it waits for any with finish, because they
// may need each other without saying so.
func (a invocation) changeServices(
	cmd *cobra.Command, services []string, change func(*api.Client, context.Context, string) error,
	finish func(c *api.Client, name string, unchanged bool) error) error {
	var requested []string
	unchanged := map[string]bool{}
	err := a.ForEachService(cmd, services, func(ctx context.Context, c *api.Client, name string) (err error) {
		unchanged[name], err = c.RunChange(ctx, func(ctx context.Context) error { return change(c, ctx, name) })
		if err == nil {
			requested = append(requested, name)
		}
		return err
	})
	if len(requested) == 0 {
		return err
	}
	if cli.IsOutage(err) { // a wait would be in vain
		return fmt.Errorf("%w\nrequested, and continues in the cluster: %s", err, strings.Join(requested, ", "))
	}
	return errors.Join(err, a.ForEachService(cmd, requested, func(_ context.Context, c *api.Client, name string) error {
		return finish(c, name, unchanged[name])
	}))
}

func (a invocation) stopServices(cmd *cobra.Command, services []string, wait time.Duration) error {
	report := func(c *api.Client, name string, unchanged bool) error {
		if wait == 0 {
			return a.PrintState(unchanged, map[string]string{"stopping": name}, "service %s is stopping or stopped; watch it with 'orchctl ps %[1]s'", name)
		}
		if err := await.Stopped(cmd.Context(), a.Session, c, name, wait); err != nil {
			return fmt.Errorf("service %s has not stopped: %w", name, err)
		}
		return a.PrintState(unchanged, map[string]string{"stopped": name}, "service %s is stopped; 'orchctl start %[1]s' starts it again", name)
	}
	return a.changeServices(cmd, services, (*api.Client).StopService, report)
}

// Start returns 'orchctl start'.
func (a Commands) Start() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "start [SERVICE…]", Short: "Start stopped services or a project",
		Long: `Start stopped services. Without SERVICE, the whole project is started, each service after those
that it depends on. A service that has completed does not run again.`,
		Example: "  orchctl start db\n  orchctl start db --wait 20m\n  orchctl start -p shop-staging",
	}
	await.AddFlag(cmd, &wait, 5*time.Minute, "one container has stayed healthy for "+await.StartSteady.String())

	rule := selection.Rule{Args: selection.AllArgs, Changes: true, Whole: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		stages, err := a.StagesOf(cmd, args, "")
		if len(stages) > 0 {
			a.warnOfRehearsal(cmd)
		}

		for i, services := range stages { // after a failure, depends_on holds back those that need the service
			if cmd.Context().Err() != nil {
				return errors.Join(err, fmt.Errorf("interrupted before all services were started; not started: %s",
					strings.Join(slices.Concat(stages[i:]...), ", ")))
			}

			err = errors.Join(err, a.startServices(cmd, services, wait))
			if rest := slices.Concat(stages[i+1:]...); cli.IsOutage(err) && len(rest) > 0 {
				return fmt.Errorf("%w\nnot started: %s", err, strings.Join(rest, ", "))
			}
		}

		return err
	})
}

func (a invocation) startServices(cmd *cobra.Command, services []string, wait time.Duration) error {
	report := func(c *api.Client, name string, unchanged bool) error {
		if wait == 0 {
			return a.PrintState(unchanged, map[string]string{"starting": name}, "service %s is starting or running; watch it with 'orchctl ps %[1]s'", name)
		}
		completed, err := await.Started(cmd.Context(), a.Session, c, name, wait)
		if err != nil {
			return fmt.Errorf("service %s has no healthy container: %w", name, err)
		}
		result := "service %s is running"
		if completed {
			result = "service %s has completed; 'orchctl restart %[1]s' runs it again"
		}
		return a.PrintState(unchanged, map[string]string{"started": name}, result, name)
	}
	return a.changeServices(cmd, services, (*api.Client).StartService, report)
}

// warnOfRehearsal is silent if the node does not respond, because the request that follows then says so.
func (a invocation) warnOfRehearsal(cmd *cobra.Command) {
	_ = a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
		status, err := c.Status(ctx)
		if status.RehearsalOf != "" {
			fmt.Fprintf(a.Stderr, "warning: this is a rehearsal of cluster %s, and its services hold real credentials: "+
				"they and their jobs can send mail, charge cards and write to whatever the original can\n", status.RehearsalOf)
		}
		return err
	})
}
