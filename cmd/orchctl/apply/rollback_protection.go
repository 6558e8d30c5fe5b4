package apply

import (
	"context"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// CheckProtections refuses the rollbacks that would remove a protection, which only a cluster below
// fsm.SafeDefaultsLevel does. The client checks that, because the node may run 1.0.0.
func CheckProtections(ctx context.Context, c *api.Client, plans ...api.RollbackPlan) error {
	plans = slices.DeleteFunc(slices.Clone(plans), func(p api.RollbackPlan) bool { return len(p.Changes) == 0 })
	if len(plans) == 0 {
		return nil
	}

	owners, err := c.Owners(ctx)
	if err != nil || owners.Level >= fsm.SafeDefaultsLevel {
		return err
	}

	for _, p := range plans {
		if err := checkServiceProtections(ctx, c, p); err != nil {
			return err
		}
	}
	return nil
}

func checkServiceProtections(ctx context.Context, c *api.Client, p api.RollbackPlan) error {
	current, err := c.Spec(ctx, p.Service, p.Left)
	if err != nil {
		return err
	}
	target, err := c.Spec(ctx, p.Service, p.To)
	if err != nil {
		return err
	}

	keys := target.MissingProtections(current)
	if len(keys) == 0 {
		return nil
	}
	return api.BadRequestf("service %s would lose its current %s, which a rollback keeps only after "+
		"'orchctl upgrade --finish': run that first, or apply the output of 'orchctl get %[1]s --revision %[3]d' "+
		"with the protections that you want", p.Service, strings.Join(keys, " and "), p.To)
}

// printRollbackWarnings shows what the rollback of --atomic does to protections and secrets, since it has no plan.
func (a *applier) printRollbackWarnings(p api.ProjectRollbackPlan) {
	for _, warning := range p.Warnings {
		cli.PrintLine(a.Stderr, "warning: %s", warning)
	}
	for _, service := range p.Services {
		if service.Warning != "" {
			cli.PrintLine(a.Stderr, "warning: service %s: %s", service.Service, service.Warning)
		}
	}
}
