package deployment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"orch/agent/api"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
)

// Rollback returns 'orchctl rollback'.
func (a Commands) Rollback() *cobra.Command {
	var r projectRollback
	cmd := &cobra.Command{
		Use: "rollback [SERVICE…]", Short: "Roll a project or services back to an earlier version",
		Long: `Without SERVICE, return all services of the project to the deployment in --to, or else to the latest
successful one that differs from what runs. No migration runs, and services that were added since
are stopped. The command shows a plan, and needs confirmation or --yes. Like apply, it then waits
until the services are rolled out and healthy, and fails if one is not.

Only --with-data restores data, from the first checkpoint after that deployment. It saves the present
data first, waits until the services run and the export is stored, and prints how to undo it. If
it is interrupted, repeat it.

With SERVICE, roll it back with a rolling update, to the revision in --to or else to the latest good
revision that differs from the current one. A service whose volume has one writer is unavailable
during the rollback. A run_once service runs the earlier revision again if a later revision has
finished.

For a service, it first shows what changes. In a terminal, it asks for confirmation if volumes or
secrets change. Without a terminal it warns and continues.

A rollback removes no protection: the current allow, deny, basic_auth and private stay.

If one of several services cannot be rolled back, none is. The command names the project's other
services that still run an image that it leaves.`,
		Example: "  orchctl rollback\n  orchctl rollback -p shop --with-data --to 7\n" +
			"  orchctl rollback acts --to 3\n  orchctl rollback web worker",
	}

	f := cmd.Flags()
	f.Uint64Var(&r.To, "to", 0,
		"Deployment, or revision of SERVICE, to return to (default: the latest good one that differs)")
	f.StringVar(&r.Why, "why", "", "Reason to record in the history")
	f.BoolVarP(&r.yes, "yes", "y", false, "Do not prompt for confirmation")
	f.BoolVar(&r.withData, "with-data", false, "Also restore the project's volumes from a checkpoint (needs --to)")
	f.StringArrayVar(&r.Volumes, "volume", nil, "With --with-data, restore only this volume (repeatable)")
	apply.AddLockFlag(cmd, &r.lockTimeout)
	await.AddFlag(cmd, &r.wait, await.RolloutWait, "the rollback has finished")
	cmd.SetFlagErrorFunc(explainRollbackTarget)

	rule := selection.Rule{Args: selection.AllArgs, Changes: true, Whole: true}
	return a.bindWithProjectAdvice(cmd, rule, func(a invocation, args []string) error {
		switch {
		case len(args) > 0 && (r.withData || len(r.Volumes) > 0 || f.Changed("lock-timeout")):
			return fmt.Errorf("--with-data, --volume and --lock-timeout are for a whole project, not for %s: "+
				"name a project with -p", args[0])
		case r.withData && r.To == 0:
			return fmt.Errorf("--with-data needs --to: 'orchctl history -p %s' lists the deployments", a.Project.Name)
		case r.withData && r.wait == 0:
			return errors.New("--wait 0: a rollback with data always waits; expected a duration such as 30m")
		case len(args) == 0 && r.To == 0 && f.Changed("to"):
			return fmt.Errorf("--to 0: expected a deployment from 'orchctl history -p %s'", a.Project.Name)
		case len(args) > 1 && r.To != 0:
			return fmt.Errorf("--to %d takes one service, because each has its own revisions", r.To)
		case len(args) > 0:
			GroupChanges(cmd, fsm.CommandRollback, r.Why)
			return a.rollBack(cmd, args, r.To, cmp.Or(r.Why, "by hand"), r.wait, r.yes)
		}

		r.invocation, r.cmd = a, cmd
		return a.WithClient(cmd, r.run)
	})
}

// explainRollbackTarget replaces the parser's error for a --to that is not a number.
func explainRollbackTarget(cmd *cobra.Command, err error) error {
	var invalid *pflag.InvalidValueError
	if errors.As(err, &invalid) && invalid.GetFlag().Name == "to" {
		err = fmt.Errorf("--to %.80q: expected the number of a deployment or revision from 'orchctl history'",
			invalid.GetValue())
	}
	return cli.WithUsage(cmd, err)
}

// confirmRollbacks shows the plans, and in a terminal asks if volumes or secrets change. The plans go to
// stderr, because scripts read the result from stdout.
func (a invocation) confirmRollbacks(cmd *cobra.Command, services []string, to uint64,
	yes bool) (map[string]api.RollbackPlan, error) {
	plans := map[string]api.RollbackPlan{}
	ask := false
	screen := cli.Session{Stdout: a.Stderr}
	err := a.ForEachService(cmd, services, func(ctx context.Context, c *api.Client, name string) error {
		p, err := c.PlanRollback(ctx, name, to)
		if err != nil {
			return err
		}

		if err := apply.CheckProtections(ctx, c, p); err != nil {
			return err
		}

		plans[name] = p
		ask = ask || p.NeedsConfirmation
		err = screen.Print(nil, func(w io.Writer) { apply.RollbackTable(w, p) })
		return cmp.Or(err, apply.CheckRollback(ctx, c, p, a.Stderr))
	})
	if err != nil && len(services) > 1 {
		return nil, fmt.Errorf("nothing was done: %w", err)
	} else if err != nil || !ask || yes || !cli.StdinIsTerminal(cmd) {
		return plans, err
	}

	if err := a.AskConfirmation(cmd, "Volumes or secrets change. Roll back?"); err != nil {
		return nil, err
	}

	return plans, a.ForEachService(cmd, services, func(ctx context.Context, c *api.Client, name string) error {
		now, err := c.PlanRollback(ctx, name, plans[name].To)
		if err == nil && now.Left != plans[name].Left {
			return fmt.Errorf("service %s has changed to revision %d meanwhile, so nothing was done: repeat the command",
				name, now.Left)
		}
		return err
	})
}

func (a invocation) rollBack(cmd *cobra.Command, services []string, to uint64, why string, wait time.Duration,
	yes bool) error {
	plans, err := a.confirmRollbacks(cmd, services, to, yes)
	if err != nil {
		return err
	}

	var rollouts []*await.Rollout
	err = a.ForEachService(cmd, services, func(ctx context.Context, c *api.Client, name string) error {
		r, err := c.RollBack(ctx, name, cmp.Or(plans[name].To, to), why)
		if err != nil && !errors.As(err, new(*api.Error)) && to == 0 {
			return fmt.Errorf("%w; if the request arrived, a second rollback would undo it: see 'orchctl history %s'", err, name)
		} else if err != nil {
			return err
		}

		if r.Warning != "" && r.Warning != plans[name].Warning {
			fmt.Fprintln(a.Stderr, "warning:", r.Warning)
		}

		advice := HistoryAdvice(r.Service, wait)
		if update := plans[name].Update; update != nil && update.Stopped {
			advice = fmt.Sprintf("; it is stopped, and 'orchctl start %s' starts it", r.Service)
		} else {
			rollouts = append(rollouts, &await.Rollout{Service: r.Service, Revision: r.Left + 1})
		}
		err = a.PrintResult(r, "rolling back service %s from revision %d to revision %d%s",
			r.Service, r.Left, r.To, advice)

		switch image, others, lookupErr := servicesOnLeftImage(ctx, c, r, services); {
		case len(others) > 0:
			fmt.Fprintf(a.Stderr, "note: %s leaves the image %s, which its project still runs in %s; to roll that back too, run 'orchctl rollback %s'\n",
				r.Service, image, strings.Join(others, ", "), strings.Join(others, " "))
		case lookupErr != nil:
			fmt.Fprintf(a.Stderr, "warning: could not check which other services run the image of %s: %v\n", r.Service, lookupErr)
		}

		return err
	})
	if cli.IsOutage(err) { // a wait would be in vain
		return err
	}

	began := time.Now()
	if err := errors.Join(err, WaitForRollouts(a.Invocation, cmd, rollouts, wait)); err != nil {
		return err
	}
	return WaitForHealthChecks(a.Invocation, cmd, await.ServicesOf(rollouts), began, wait)
}

// servicesOnLeftImage returns the image that a rollback leaves, and the services of the same project
// that run it, apart from those in except.
func servicesOnLeftImage(ctx context.Context, c *api.Client, r api.RolledBack, except []string) (image string, others []string, err error) {
	o, err := c.Overview(ctx)
	project := o.Services[r.Service].Project
	if err != nil || project == "" {
		return "", nil, err
	}

	history, historyErr := c.History(ctx, r.Service)
	images, err := c.Images(ctx, cli.WithoutSizes)
	if err = cmp.Or(historyErr, err); err != nil {
		return "", nil, err
	}

	// Each build of a tag has its own key. An image that was never looked up only has its name.
	identify := func(service string, revision uint64, name string) string {
		if i := slices.IndexFunc(images, func(i api.ImageInfo) bool {
			return slices.Contains(i.Services, fmt.Sprintf("%s %d", service, revision))
		}); i >= 0 {
			return images[i].Key
		}
		return name
	}

	names := map[uint64]string{}
	for _, revision := range history {
		names[revision.Revision] = revision.Image
	}

	left := identify(r.Service, r.Left, names[r.Left])
	if left == identify(r.Service, r.To, names[r.To]) {
		return "", nil, nil
	}

	for name, s := range o.Services {
		if s.Project == project && !s.Removing && !slices.Contains(except, name) && identify(name, s.Revision, s.Image) == left {
			others = append(others, name)
		}
	}
	slices.Sort(others)
	return names[r.Left], others, nil
}
