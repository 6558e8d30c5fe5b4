package apply

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/await"
	"orch/fsm"
)

const defaultAtomicWait = 30 * time.Minute

// checkAtomic refuses --atomic unless one rollback could undo the whole apply.
func (a *applier) checkAtomic(specs []fsm.Spec) error {
	if !a.atomic {
		return nil
	}
	projects := projectsOf(specs)
	if len(projects) != 1 || slices.ContainsFunc(specs, func(s fsm.Spec) bool { return s.Project == "" }) {
		return errors.New("--atomic rolls back one project, which all services must be in: set project, or pass -p")
	}
	ctx, cancel := a.requestContext()
	defer cancel()
	_, err := a.client.Deployments(ctx, projects[0])
	if predatesDeployments(err) {
		return fmt.Errorf("--atomic needs a cluster at level %d, so upgrade all nodes: %w", fsm.DeploymentLevel, err)
	} else if errors.Is(err, fsm.ErrNoSuchProject) {
		return nil
	}
	return err
}

// handleFailure rolls back with --atomic, and adds to the error what has stayed.
func (a *applier) handleFailure(specs []fsm.Spec, plans []Result, err error) error {
	if err == nil || !a.waits() || a.ctx.Err() != nil {
		return err
	}
	if a.atomic {
		err = errors.Join(err, a.rollBack(specs[0].Project, plans))
	}
	return await.WithDataAdvice(a.ctx, a.Session, a.client, err, projectsOf(specs)...)
}

// rollBack undoes the command's deployment. It returns the outcome as an error, or nil if there is nothing to undo.
// Each step polls, because the node that the apply began with may have died since.
func (a *applier) rollBack(project string, plans []Result) error {
	list, err := withAnyNode(a, func(c *api.Client, ctx context.Context) ([]api.DeploymentInfo, error) {
		return c.Deployments(ctx, project)
	})
	var p api.ProjectRollbackPlan
	switch {
	case err != nil && !errors.Is(err, fsm.ErrNoSuchProject):
	case len(list) > 0 && isDeploymentOf(list[0], plans):
		request := api.ProjectRollbackRequest{Base: list[0].Number, Atomic: true, Why: "rolled back by --atomic"}
		p, err = withAnyNode(a, func(c *api.Client, ctx context.Context) (api.ProjectRollbackPlan, error) {
			if err := c.LockProject(ctx, project, a.locks.id, true); err != nil { // another apply may have planned
				return api.ProjectRollbackPlan{}, err
			}
			return c.RollBackProject(ctx, project, request)
		})
	case slices.ContainsFunc(plans, func(p Result) bool { return p.Applied }):
		err = fmt.Errorf("another command has changed it; see 'orchctl history -p %s'", project)
	default:
		return nil
	}
	if err != nil {
		return fmt.Errorf("--atomic could not roll back project %s: %w", project, err)
	}
	fmt.Fprintf(a.Stderr, "the apply has failed: rolling project %s back to deployment %d\n", project, p.To)
	outcome := fmt.Sprintf("project %s was rolled back to deployment %d", project, p.To)
	if err := await.ProjectRollback(a.ctx, a.Session, a.client, p, a.waitLimit); err != nil {
		outcome = fmt.Sprintf("the rollback of project %s to deployment %d has not succeeded: %v", project, p.To, err)
	}
	if len(p.Upgraded) > 0 {
		outcome += "\nleft on the new image, which may have upgraded the files: " + strings.Join(p.Upgraded, ", ")
	}
	if len(p.Stop) > 0 {
		outcome += "\nstopped, because that deployment did not have them: " + strings.Join(p.Stop, ", ")
	}
	return errors.New(outcome)
}

// withAnyNode sends a request that is safe to repeat, through another node if that one does not respond.
func withAnyNode[T any](a *applier, request func(*api.Client, context.Context) (T, error)) (result T, err error) {
	limit := max(a.waitLimit, a.Timeout)
	err = await.Poll(a.ctx, a.Session, a.client, limit, request, func(response T) (string, error) {
		result = response
		return "", nil
	})
	return result, err
}

// isDeploymentOf reports whether a deployment has made a revision of the plans. Revisions that existed
// count only if the command changes nothing, and so repeats an interrupted one.
func isDeploymentOf(d api.DeploymentInfo, plans []Result) bool {
	isRepeated := allIdle(plans) && d.Outcome != fsm.Good
	return d.Command == fsm.CommandApply && d.To == 0 && slices.ContainsFunc(plans, func(p Result) bool {
		return d.Revisions[p.Service] == p.Revision && (!p.Idle() || isRepeated)
	})
}
