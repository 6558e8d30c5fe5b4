package project

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/app/deployment"
	"orch/cmd/orchctl/app/service"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/cmd/orchctl/data/volume"
	"orch/fsm"
)

// downPlan is what 'orchctl down' removes and keeps. It is also the result as JSON.
type downPlan struct {
	Project  string                 `json:"project"`
	Services []string               `json:"services"`
	Volumes  []string               `json:"volumes"`
	Kept     []selection.KeptVolume `json:"kept_volumes"`
	// Variables are deleted.
	Variables     []selection.ServiceVariables `json:"variables"`
	KeptVariables []selection.ServiceVariables `json:"kept_variables"`

	dropsKeptEnv bool
}

// Down returns 'orchctl down'.
func (a Commands) Down() *cobra.Command {
	var yes, volumes, discardFiles bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "down", Short: "Remove a project's services, and optionally its volumes", Args: cobra.NoArgs,
		Long: `Remove all services of a project, each before those that it depends on. The command lists them,
asks for confirmation, and returns when they are gone. The project is that of -p, or else of the
Compose file that apply would read here.

No rollback returns to a deployment from before 'down'. To keep that way back, use 'stop' or 'restart'.

--volumes also deletes the project's volumes and their data, and needs the role admin. It keeps
external volumes, those made from directories, those that another project mounts, and all backups.
It also keeps each volume that no apply has recorded as the project's own.

The variables of 'orchctl env set' stay for the next apply, unless you pass --volumes.`,
		Example: "  orchctl down\n  orchctl down -p shop-staging --volumes --yes",
	}

	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not prompt for confirmation")
	cmd.Flags().BoolVarP(&volumes, "volumes", "v", false, "Also delete the project's volumes, data and variables")
	apply.AddDiscardFilesFlag(cmd, &discardFiles)
	await.AddFlag(cmd, &wait, 5*time.Minute, "a service or a volume is gone")

	rule := selection.Rule{Changes: true, Whole: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, _ []string) error {
		if volumes && wait == 0 {
			return errors.New("--volumes has to wait until the services are gone: omit --wait 0")
		}

		var plan downPlan
		if err := a.WithClient(cmd, func(ctx context.Context, c *api.Client) (err error) {
			if plan, err = a.planDown(ctx, c, volumes); err != nil || len(plan.Services) == 0 {
				return err
			}
			deployment.WarnOfLostWayBack(ctx, a.Stderr, c, plan.Services)
			return service.WarnOfLostBackups(ctx, a.Stderr, c, plan.Services...)
		}); err != nil {
			return err
		}

		if !discardFiles { // each service has its own timeout
			if err := a.WithClient(cmd, func(_ context.Context, c *api.Client) error {
				return apply.CheckRemoval(cmd.Context(), a.Session, c, plan.Services)
			}); err != nil {
				return err
			}
		}

		plan.list(a.Stderr)
		if len(plan.Services)+len(plan.Volumes)+len(plan.Variables) == 0 {
			return a.PrintUnchanged(plan, "project %s has nothing to remove", plan.Project)
		}
		if err := a.Confirm(cmd, yes, plan.question()); err != nil {
			return err
		}

		return cli.ExplainInterrupt(cmd.Context(), a.runDown(cmd, plan, wait),
			"only the removals that have begun go on; repeat the command for the other services and volumes")
	})
}

// planDown also reloads a.Project, from which runDown takes the services.
func (a *invocation) planDown(ctx context.Context, c *api.Client, volumes bool) (downPlan, error) {
	plan := downPlan{Project: a.Project.Name, Services: []string{}, Volumes: []string{}, Kept: []selection.KeptVolume{}}
	if a.Project.PreviewOf != "" {
		return plan, errIsPreview(a.Project.ProjectInfo)
	}

	owners, err := c.Owners(ctx)
	if err != nil {
		return plan, err
	}
	if owners.Level < fsm.ProjectLevel {
		return plan, errors.New("down needs the records of projects: upgrade all nodes and run 'orchctl upgrade --finish', or use 'orchctl service rm SERVICE…'")
	}

	// The node has caught up for that request, and may now know a service that was applied through another.
	if err := a.Project.Reload(ctx, c); err != nil {
		return plan, err
	}

	for _, s := range a.Project.Services {
		plan.Services = append(plan.Services, s.Name)
	}

	variables, err := selection.ProjectVariables(ctx, c, a.Project.ProjectInfo)
	if err != nil {
		return plan, err
	}

	plan.dropsKeptEnv = volumes && owners.Level >= fsm.IntegrityLevel
	plan.addVariables(variables)

	if !volumes {
		for _, v := range a.Project.Volumes {
			plan.Kept = append(plan.Kept, selection.KeptVolume{Name: v.Name, Reason: "--volumes was not given"})
		}
		return plan, nil
	}

	o, err := c.Overview(ctx)
	if err != nil {
		return plan, err
	}
	if o.Role != fsm.RoleAdmin {
		return plan, fmt.Errorf("%w: --volumes needs the role admin, and %s has the role %s; nothing was done", api.ErrForbidden, o.User, o.Role)
	}

	plan.Volumes, plan.Kept = a.Project.SplitVolumes(owners.Mounts)
	return plan, nil
}

func (p downPlan) list(w io.Writer) {
	for _, name := range p.Services {
		fmt.Fprintf(w, "  remove service %s\n", name)
	}

	for _, name := range p.Volumes {
		fmt.Fprintf(w, "  delete volume %s and its data\n", name)
	}

	for _, v := range p.Kept {
		fmt.Fprintf(w, "  keep volume %s: %s\n", v.Name, v.Reason)
	}

	for _, v := range p.KeptVariables {
		fmt.Fprintf(w, "  keep %s: --volumes was not given\n", v)
	}

	for _, v := range p.Variables {
		if v.Kept {
			fmt.Fprintf(w, "  delete %s\n", v)
		} else {
			fmt.Fprintln(w, "warning:", v.LossWarning())
		}
	}
}

func (p downPlan) question() string {
	var deleted []string
	if len(p.Volumes) > 0 {
		deleted = append(deleted, "the data of "+cli.Plural(len(p.Volumes), "volume"))
	}
	if len(p.Variables) > 0 {
		deleted = append(deleted, countVariables(p.Variables))
	}
	if len(deleted) == 0 {
		return fmt.Sprintf("Remove these services of project %s?", p.Project)
	}
	return fmt.Sprintf("Remove these, and delete %s of project %s? This cannot be undone.",
		strings.Join(deleted, " and "), p.Project)
}

func (a invocation) runDown(cmd *cobra.Command, plan downPlan, wait time.Duration) error {
	deployment.GroupChanges(cmd, fsm.CommandDown, "")
	stages := a.Project.Stages()
	slices.Reverse(stages)

	if err := a.removeServices(cmd, stages, plan.Services, wait); err != nil {
		return err
	}

	if wait == 0 {
		return a.PrintResult(plan, "the services of project %s are being removed; watch them with 'orchctl ps -p %[1]s'", plan.Project)
	}

	var err error
	for i, name := range plan.Volumes {
		if cli.IsOutage(err) {
			err = fmt.Errorf("%w\nnot attempted: %s", err, strings.Join(plan.Volumes[i:], ", "))
			break
		}
		err = errors.Join(err, a.deleteVolume(cmd, name, wait))
	}
	if err == nil && plan.dropsKeptEnv { // data that remain may need their passwords
		err = a.deleteVariables(cmd, plan)
	}
	if err != nil {
		return fmt.Errorf("%w\nthe services are removed; repeat the command to finish the rest", err)
	}

	removed := cli.Plural(len(plan.Services), "service") + " and " + cli.Plural(len(plan.Volumes), "volume")
	if len(plan.Variables) > 0 {
		removed += ", and deleted " + countVariables(plan.Variables)
	}

	return a.PrintResult(plan, "project %s: removed %s", plan.Project, removed)
}

// removeServices removes the stages in turn, and then waits for all services, because an earlier command may have
// begun to remove some.
func (a invocation) removeServices(cmd *cobra.Command, stages [][]string, all []string, wait time.Duration) error {
	var requested []string
	err := selection.UntilFailure(stages, "removed", func(services []string) error {
		err := a.ForEachService(cmd, services, func(ctx context.Context, c *api.Client, name string) error {
			if err := c.Delete(ctx, name); err != nil && !errors.Is(err, fsm.ErrNoSuchService) {
				return err
			}
			requested = append(requested, name)
			return nil
		})
		if err != nil {
			return err
		}

		// An earlier stage that is back would lose the services that it depends on.
		return a.waitUntilGone(cmd, requested, wait)
	})
	if err == nil {
		return a.waitUntilGone(cmd, all, wait)
	}

	if len(requested) == 0 || cmd.Context().Err() != nil {
		return err
	}
	return fmt.Errorf("%w\nthe removal was requested for: %s; repeat the command to finish the rest",
		err, strings.Join(requested, ", "))
}

func (a invocation) waitUntilGone(cmd *cobra.Command, services []string, wait time.Duration) error {
	if wait == 0 {
		return nil
	}
	return a.WithClient(cmd, func(_ context.Context, c *api.Client) error {
		return await.Removed(cmd.Context(), a.Session, c, services, wait)
	})
}

// deleteVolume is 'orchctl volume rm', with its report on stderr.
func (a invocation) deleteVolume(cmd *cobra.Command, name string, wait time.Duration) error {
	return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
		removed, err := c.RemoveVolume(ctx, name, "", false)
		if errors.Is(err, fsm.ErrNoSuchVolume) { // no container has ever created it
			return nil
		} else if err != nil {
			return fmt.Errorf("volume %s: %w", name, err)
		}
		toStderr := *a.Session
		toStderr.Stdout, toStderr.Output = a.Stderr, "table"
		return volume.WaitForRemoval(cmd, &toStderr, c, name, removed, wait)
	})
}
