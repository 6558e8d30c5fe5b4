package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/app/deployment"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
)

// Restart returns 'orchctl restart'.
func (a Commands) Restart() *cobra.Command {
	var wait time.Duration
	var why string
	var discardFiles bool
	cmd := &cobra.Command{
		Use: "restart [SERVICE…]", Short: "Restart services or a project with a rolling update",
		Long: `Restart a service's containers with a rolling update, and wait until it has finished. A service
that runs once, or has completed, runs again.

The service keeps its image, even if the tag now points to another. 'orchctl apply' deploys that one.

Without SERVICE, the whole project is restarted, each service after those that it depends on.
Services that are stopped, run once or have completed are skipped.`,
		Example: "  orchctl restart acts\n  orchctl restart acts --wait 0\n  orchctl restart -p shop-staging",
	}

	cmd.Flags().StringVar(&why, "why", "", "Reason to record in the history")
	await.AddFlag(cmd, &wait, await.RolloutWait, "all containers have been replaced")
	apply.AddDiscardFilesFlag(cmd, &discardFiles)

	rule := selection.Rule{Args: selection.AllArgs, Changes: true, Whole: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		stages, err := a.StagesOf(cmd, args, "Restart")
		if err == nil && len(args) == 0 {
			stages, err = a.onlyRunning(cmd, stages)
		}
		if err == nil && !discardFiles {
			err = a.checkWrittenFiles(cmd, slices.Concat(stages...))
		}
		if err != nil {
			return err
		}

		deployment.GroupChanges(cmd, fsm.CommandRestart, cmp.Or(why, "by hand"))
		began := time.Now()
		err = a.restartStages(cmd, stages, cmp.Or(why, "restart by hand"), wait)
		if err != nil {
			return err
		}

		// A check that has not passed holds up no later stage.
		return deployment.WaitForHealthChecks(a.Invocation, cmd, slices.Concat(stages...), began, wait)
	})
}

// checkWrittenFiles refuses the restart of all services if the containers of one have files that would be lost.
func (a invocation) checkWrittenFiles(cmd *cobra.Command, services []string) error {
	return a.WithClient(cmd, func(_ context.Context, c *api.Client) error {
		files, err := apply.FindWrittenFiles(cmd.Context(), a.Session, c, services)
		return cmp.Or(err, files.Refusal())
	})
}

// onlyRunning drops the services that a restart of their project must not run, such as a migration.
func (a invocation) onlyRunning(cmd *cobra.Command, stages [][]string) (running [][]string, err error) {
	var o api.Overview
	if err := a.WithClient(cmd, func(ctx context.Context, c *api.Client) (err error) {
		o, err = c.Overview(ctx)
		return err
	}); err != nil {
		return nil, err
	}

	for _, services := range stages {
		services = slices.DeleteFunc(services, func(name string) bool {
			completed := slices.ContainsFunc(o.Status.Services, func(s api.ServiceStatus) bool { return s.Name == name && s.Completed })
			switch s := o.Services[name]; {
			case s.Stopped:
				fmt.Fprintf(a.Stderr, "note: service %s is stopped; 'orchctl start %[1]s' starts it\n", name)
			case s.RunOnce || completed:
				fmt.Fprintf(a.Stderr, "note: service %s runs once; 'orchctl restart %[1]s' runs it again\n", name)
			default:
				return false
			}
			return true
		})

		if len(services) > 0 {
			running = append(running, services)
		}
	}

	if len(running) == 0 {
		return nil, fmt.Errorf("project %s has no running service: start it with 'orchctl start -p %[1]s'", a.Project.Name)
	}

	return running, nil
}

// restartStages begins each stage as soon as the cluster allows it, so that all wait for rollout.steady together.
func (a invocation) restartStages(cmd *cobra.Command, stages [][]string, why string, wait time.Duration) error {
	var rollouts []*await.Rollout
	remaining := len(stages)
	err := selection.UntilFailure(stages, "restarted", func(services []string) error {
		remaining--
		started, err := a.requestRestarts(cmd, services, why, wait)
		rollouts = append(slices.DeleteFunc(rollouts, (*await.Rollout).Reported), started...)
		if cli.IsOutage(err) { // a wait would be in vain
			return err
		}

		for _, r := range rollouts {
			r.HasNextStage = remaining > 0 && err == nil
		}
		return errors.Join(err, deployment.WaitForRollouts(a.Invocation, cmd, rollouts, wait))
	})

	var continuing []string
	for _, r := range rollouts {
		if !r.Reported() {
			continuing = append(continuing, r.Service)
		}
	}
	if err == nil || len(continuing) == 0 || len(slices.Concat(stages...)) == 1 {
		return err
	}
	return fmt.Errorf("%w\nrequested, and continues in the cluster: %s", err, strings.Join(continuing, ", "))
}

// requestRestarts returns the rollouts to wait for, also with an error.
func (a invocation) requestRestarts(cmd *cobra.Command, services []string, why string,
	wait time.Duration) (rollouts []*await.Rollout, err error) {
	err = a.ForEachService(cmd, services, func(ctx context.Context, c *api.Client, name string) error {
		r, err := c.RestartService(ctx, name, why)
		if err != nil {
			return err
		}
		if r.Note != "" {
			fmt.Fprintln(a.Stderr, "note:", r.Note)
		}

		err = a.PrintResult(map[string]string{"restarted": name}, "restarting the containers of %s one at a time%s",
			name, deployment.HistoryAdvice(name, wait))
		if err != nil || wait == 0 {
			return err
		}
		if r.Revision == 0 {
			return fmt.Errorf("the result of the restart is unknown: see 'orchctl history %s'", name)
		}

		rollouts = append(rollouts, &await.Rollout{Service: name, Revision: r.Revision})
		return nil
	})
	return rollouts, err
}
