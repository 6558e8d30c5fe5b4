package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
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

// changes are the services whose change a command has requested.
type changes struct {
	requested []string
	unchanged map[string]bool
}

// requestChanges requests a change of all services before the caller waits for any, because they may need each other
// without saying so. After an outage it returns none, because a wait would be in vain.
func (a invocation) requestChanges(cmd *cobra.Command, services []string,
	change func(*api.Client, context.Context, string) error) (changes, error) {
	all := changes{unchanged: map[string]bool{}}
	err := a.ForEachService(cmd, services, func(ctx context.Context, c *api.Client, name string) (err error) {
		all.unchanged[name], err = c.RunChange(ctx, func(ctx context.Context) error { return change(c, ctx, name) })
		if err == nil {
			all.requested = append(all.requested, name)
		}
		return err
	})
	if cli.IsOutage(err) && len(all.requested) > 0 {
		requested := strings.Join(all.requested, ", ")
		return changes{}, fmt.Errorf("%w\nrequested, and continues in the cluster: %s", err, requested)
	}
	return all, err
}

// servicesWait waits for services together, and returns the errors by service.
type servicesWait func(context.Context, *cli.Session, *api.Client, []string, time.Duration) map[string]error

// waitForServices returns the services for which the wait has succeeded, and the errors of the others.
func (a invocation) waitForServices(cmd *cobra.Command, services []string, waitFor servicesWait, limit time.Duration,
	failure string) (succeeded []string, err error) {
	if limit == 0 || len(services) == 0 {
		return services, nil
	}

	err = a.WithClient(cmd, func(_ context.Context, c *api.Client) (errs error) {
		failures := waitFor(cmd.Context(), a.Session, c, services, limit)
		for _, name := range services {
			if failures[name] == nil {
				succeeded = append(succeeded, name)
			} else {
				errs = errors.Join(errs, fmt.Errorf("service %s %s: %w", name, failure, failures[name]))
			}
		}
		return errs
	})
	return succeeded, err
}

func (a invocation) stopServices(cmd *cobra.Command, services []string, wait time.Duration) error {
	all, requestErr := a.requestChanges(cmd, services, (*api.Client).StopService)
	stopped, err := a.waitForServices(cmd, all.requested, await.AllStopped, wait, "has not stopped")

	key, result := "stopped", "service %s is stopped; 'orchctl start %[1]s' starts it again"
	if wait == 0 {
		key, result = "stopping", "service %s is stopping or stopped; watch it with 'orchctl ps %[1]s'"
	}
	for _, name := range stopped {
		err = errors.Join(err, a.PrintState(all.unchanged[name], map[string]string{key: name}, result, name))
	}
	return errors.Join(requestErr, err)
}

// Start returns 'orchctl start'.
func (a Commands) Start() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "start [SERVICE…]", Short: "Start stopped services or a project",
		Long: `Start stopped services. Without SERVICE, the whole project is started, each service after those
that it depends on. A service that has completed does not run again.

The command succeeds once a container of each service has stayed healthy for 2s, or for
rollout.steady if the service sets that and was stopped.`,
		Example: "  orchctl start db\n  orchctl start db --wait 20m\n  orchctl start -p shop-staging",
	}
	await.AddFlag(cmd, &wait, 5*time.Minute, "one container has stayed healthy")

	rule := selection.Rule{Args: selection.AllArgs, Changes: true, Whole: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		stages, err := a.StagesOf(cmd, args, "")
		if len(stages) > 0 {
			a.warnOfRehearsal(cmd)
		}

		return errors.Join(err, a.startStages(cmd, stages, wait))
	})
}

// startStages starts each stage once the one before is healthy. All services then have to stay healthy, together.
func (a invocation) startStages(cmd *cobra.Command, stages [][]string, wait time.Duration) (err error) {
	const failure = "has no container that has stayed healthy"
	starts := await.Starts{}
	unchanged := map[string]bool{}
	var started []string

	for i, services := range stages { // after a failure, depends_on holds back those that need the service
		if cmd.Context().Err() != nil {
			return errors.Join(err, fmt.Errorf("interrupted before all services were started; not started: %s",
				strings.Join(slices.Concat(stages[i:]...), ", ")))
		}

		stage, stageErr := a.requestChanges(cmd, services, (*api.Client).StartService)
		maps.Copy(unchanged, stage.unchanged)
		err = errors.Join(err, stageErr)

		rest := slices.Concat(stages[i+1:]...)
		if len(rest) > 0 {
			stage.requested, stageErr = a.waitForServices(cmd, stage.requested, starts.Healthy, wait, failure)
			err = errors.Join(err, stageErr)
		}
		if cli.IsOutage(err) && len(rest) > 0 {
			return fmt.Errorf("%w\nnot started: %s", err, strings.Join(rest, ", "))
		} else if cli.IsOutage(err) {
			return err
		}
		started = append(started, stage.requested...)
	}

	for _, name := range started {
		if !unchanged[name] {
			starts.ApplySteady(name)
		}
	}

	started, steadyErr := a.waitForServices(cmd, started, starts.Steady, wait, failure)
	for _, name := range started {
		key, result := "started", "service %s is running"
		if wait == 0 {
			key, result = "starting", "service %s is starting or running; watch it with 'orchctl ps %[1]s'"
		} else if starts.Completed(name) {
			result = "service %s has completed; 'orchctl restart %[1]s' runs it again"
		}
		err = errors.Join(err, a.PrintState(unchanged[name], map[string]string{key: name}, result, name))
	}
	return errors.Join(err, steadyErr)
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
