package apply

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
	"orch/fsm/appspec"
)

// checkAtomic refuses --atomic unless one rollback could undo the whole apply.
func (a *applier) checkAtomic(specs []appspec.Spec) error {
	if !a.atomic {
		return nil
	}
	projects := projectsOf(specs)
	if len(projects) != 1 || slices.ContainsFunc(specs, func(s appspec.Spec) bool { return s.Project == "" }) {
		return errors.New("--atomic rolls back one project, which all services must be in: set project, or pass -p")
	}
	ctx, cancel := a.requestContext()
	defer cancel()
	_, err := a.client.Deployments(ctx, projects[0])
	if errors.Is(err, fsm.ErrLevel) {
		return fmt.Errorf("--atomic needs a cluster at level %d, so upgrade all nodes: %w", fsm.DeploymentLevel, err)
	} else if errors.Is(err, fsm.ErrNoSuchProject) {
		return nil
	}
	return err
}

// handleFailure rolls back with --atomic, and adds to the error what has stayed.
func (a *applier) handleFailure(specs []appspec.Spec, plans []Result, err error) error {
	if err == nil {
		return nil
	}
	if a.ctx.Err() != nil {
		return a.explainEarlyEnd(specs, plans, err)
	}
	if !a.waits() {
		return err
	}
	if a.atomic {
		err = await.RepeatCounts(a.rollBack(specs[0].Project, plans, err))
	} else {
		err = a.explainMixedVersions(specs, err)
	}
	return await.WithDataAdvice(a.ctx, a.Session, a.client, err, projectsOf(specs)...)
}

// explainMixedVersions adds to a failure which services are not rolled back with it.
func (a *applier) explainMixedVersions(specs []appspec.Spec, failure error) error {
	updated := await.UpdatedBesideFailure(a.rolledOut.watches)
	if len(updated) == 0 || a.target().isDisposable() {
		return failure
	}

	advice := "'orchctl rollback SERVICE' returns one"
	if projects := projectsOf(specs); len(projects) == 1 {
		advice = fmt.Sprintf("'orchctl rollback -p %s' returns the whole project", projects[0])
	}
	return fmt.Errorf("%w\nthe apply has failed, but that has not rolled back %s; %s", failure,
		strings.Join(updated, ", "), advice)
}

// rollBack undoes the command's deployment, and returns its failure with the outcome. Each step polls, because the
// node that the apply began with may have died since.
func (a *applier) rollBack(project string, plans []Result, failure error) error {
	// The lock comes first. While the command has it, neither the leader nor another apply changes the deployment.
	_, lockErr := withAnyNode(a, func(c *api.Client, ctx context.Context) (struct{}, error) {
		return struct{}{}, c.LockProject(ctx, project, a.locks.id, true)
	})

	notRolledBack := func(cause error) error {
		return fmt.Errorf("%w\n--atomic could not roll back project %s: %w", failure, project, cause)
	}

	leftToCluster := func(cause error) error {
		return fmt.Errorf("%w\norchctl could not finish the rollback: %w\n%s", failure, cause,
			a.atomicOutlook(project, plans))
	}

	if errors.Is(lockErr, await.ErrTimedOut) {
		return leftToCluster(lockErr)
	}

	d, err := a.latestDeployment(project)
	if err != nil {
		return leftToCluster(err)
	}

	if !a.isOwnDeployment(d, plans) {
		if !slices.ContainsFunc(plans, func(p Result) bool { return p.Applied }) {
			return failure
		}
		return notRolledBack(fmt.Errorf("another command has changed it; see 'orchctl history -p %s'", project))
	}

	if d.RollbackType() == fsm.RollbackAfterFailure {
		return a.followLeaderRollback(project, d)
	}
	if lockErr != nil {
		return leftToCluster(lockErr)
	}

	p, err := a.requestRollback(project, api.ProjectRollbackRequest{Base: d.Number, Why: "rolled back by --atomic"})
	if err != nil && (mayHaveSucceeded(err) || errors.Is(err, api.ErrNoLeader)) {
		return leftToCluster(err)
	} else if err != nil {
		return notRolledBack(err)
	}

	return errors.Join(failure, a.followRollback(p))
}

func (a *applier) requestRollback(project string, r api.ProjectRollbackRequest) (api.ProjectRollbackPlan, error) {
	r.Atomic = true
	return withAnyNode(a, func(c *api.Client, ctx context.Context) (api.ProjectRollbackPlan, error) {
		return c.RollBackProject(ctx, project, r)
	})
}

// followLeaderRollback is for a command that was suspended or cut off for longer than its lock lasts. It reports
// the leader's reason, because the failure that the command saw may be only a result of the rollback.
func (a *applier) followLeaderRollback(project string, d api.DeploymentInfo) error {
	left, _ := a.requestRollback(project, api.ProjectRollbackRequest{Dry: true}) // only a remark needs it
	p := api.ProjectRollbackPlan{Project: project, To: d.To, Stop: d.Dropped, Upgraded: left.Upgraded}
	return errors.Join(fmt.Errorf("deployment %d: %s", d.Number, d.Reason), a.followRollback(p))
}

// followRollback waits for a rollback, and returns its outcome as an error.
func (a *applier) followRollback(p api.ProjectRollbackPlan) error {
	project := p.Project
	a.locks.giveUp(a.ctx)
	fmt.Fprintf(a.Stderr, "the apply has failed: rolling project %s back to deployment %d\n", project, p.To)
	a.printRollbackWarnings(p)
	outcome := fmt.Sprintf("project %s was rolled back to deployment %d", project, p.To)
	err := await.ProjectRollback(a.ctx, a.Session, a.client, p, a.waitLimit)
	if err != nil && a.ctx.Err() != nil {
		outcome = fmt.Sprintf("the wait was interrupted; the rollback to deployment %d continues in the cluster", p.To)
	} else if err != nil {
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

// latestDeployment returns the zero value if the project has none.
func (a *applier) latestDeployment(project string) (api.DeploymentInfo, error) {
	return withAnyNode(a, func(c *api.Client, ctx context.Context) (api.DeploymentInfo, error) {
		return fetchLatestDeployment(ctx, c, project)
	})
}

func fetchLatestDeployment(ctx context.Context, c *api.Client, project string) (api.DeploymentInfo, error) {
	list, err := c.Deployments(ctx, project)
	if errors.Is(err, fsm.ErrNoSuchProject) {
		return api.DeploymentInfo{}, nil
	}
	if err != nil || len(list) == 0 {
		return api.DeploymentInfo{}, err
	}
	return list[0], nil
}

// isOwnDeployment reports whether the command has made a change of a deployment, or repeats it.
func (a *applier) isOwnDeployment(d api.DeploymentInfo, plans []Result) bool {
	hasChange := slices.ContainsFunc(plans, func(p Result) bool {
		stoppedByRollback := p.Applied && d.To != 0 && slices.Contains(d.Dropped, p.Service)
		return stoppedByRollback || (!p.Idle() && d.Revisions[p.Service] == p.Revision)
	})
	return d.Command == fsm.CommandApply && (hasChange || d.Number == a.repeated)
}

// outlookTimeout is short, because the user has pressed Ctrl-C, or a CI system is about to kill the process.
const outlookTimeout = 5 * time.Second

// renewDeadline gives an interrupted 'apply --atomic' more time, if the command repeats it without a change. A change
// does that by itself. It reports whether the latest deployment had a deadline.
func (a *applier) renewDeadline(c change) (hadDeadline bool, err error) {
	if len(a.deployments) != 1 || a.target().isDisposable() {
		return false, nil
	}

	own := a.deployments[0]
	ctx, cancel := a.requestContext()
	defer cancel()

	d, err := fetchLatestDeployment(ctx, a.client, own.project)
	if err != nil && a.atomic { // a plain apply also works where no deployments are recorded
		return false, err
	}

	hadDeadline = !d.Deadline.IsZero()
	if !isRepeatOf(d, c.plans) || (!hadDeadline && !a.atomic) {
		return hadDeadline, nil
	}

	a.repeated = d.Number
	err = a.client.SetDeadline(ctx, own.project, api.DeadlineRequest{Base: d.Number, Wait: own.request.Wait})
	if err != nil && !errors.Is(err, fsm.ErrLevel) {
		return hadDeadline, fmt.Errorf("renew the deadline of deployment %d: %w", d.Number, err)
	}

	return hadDeadline, nil
}

// isRepeatOf reports whether plans make no revision because d, which has not succeeded, has made them.
func isRepeatOf(d api.DeploymentInfo, plans []Result) bool {
	isOpen := d.Command == fsm.CommandApply && d.To == 0 && d.Outcome != fsm.Good
	hasRevision := func(p Result) bool { return d.Revisions[p.Service] == p.Revision }
	makesRevision := func(p Result) bool { return !p.Idle() }
	return isOpen && !slices.ContainsFunc(plans, makesRevision) && slices.ContainsFunc(plans, hasRevision)
}

// noteDeadline tells the user of a plain apply that an earlier --atomic still holds.
func (a *applier) noteDeadline(project string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(a.ctx), outlookTimeout)
	defer cancel()
	if d, _ := fetchLatestDeployment(ctx, a.client, project); !d.Deadline.IsZero() {
		fmt.Fprintln(a.Stderr, "note:", describeDeadline(d))
	}
}

// clearDeadline keeps the leader from rolling back what the command is about to report as a success. The deployment
// may still wait for a service that is not in the file.
func (a *applier) clearDeadline(c change) error {
	project := c.specs[0].Project
	d, err := a.latestDeployment(project)
	switch {
	case err != nil:
	case !a.isOwnDeployment(d, c.plans):
	case d.RollbackType() == fsm.RollbackAfterFailure:
		return a.followLeaderRollback(project, d)
	case !d.Deadline.IsZero() && d.Outcome != fsm.Good:
		_, err = withAnyNode(a, func(c *api.Client, ctx context.Context) (struct{}, error) {
			return struct{}{}, c.SetDeadline(ctx, project, api.DeadlineRequest{Base: d.Number, Clear: true})
		})
	}
	if err != nil {
		return fmt.Errorf("the services were rolled out, but --atomic could not confirm that: %w\n%s",
			err, a.atomicOutlook(project, c.plans))
	}
	return nil
}

// explainEarlyEnd says what goes on and what does not, after Ctrl-C or the loss of the lock.
func (a *applier) explainEarlyEnd(specs []appspec.Spec, plans []Result, err error) error {
	if a.lostLock(err) {
		err = a.explainPartialApply(plans, context.Cause(a.ctx))
	}
	var remaining []string
	for _, p := range plans {
		if !p.Idle() && !p.Applied {
			remaining = append(remaining, p.Service)
		}
	}
	if len(remaining) > 0 {
		err = cli.ExplainInterrupt(a.ctx, err, "only the changes that have reached the cluster go on; "+
			"repeat the command for %s", strings.Join(remaining, ", "))
	}
	if a.atomic {
		err = errors.Join(err, errors.New(a.atomicOutlook(specs[0].Project, plans)))
	}
	return err
}

// atomicOutlook says what becomes of --atomic without orchctl. It asks the cluster, also after Ctrl-C.
func (a *applier) atomicOutlook(project string, plans []Result) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(a.ctx), outlookTimeout)
	defer cancel()

	history := fmt.Sprintf("see 'orchctl history -p %s'", project)
	d, err := fetchLatestDeployment(ctx, a.client, project)
	switch {
	case err != nil:
		return "the node has not said whether the cluster finishes --atomic: " + history
	case !a.isOwnDeployment(d, plans):
		return "the latest deployment is not that of this command, so --atomic does not apply to it: " + history
	case d.RollbackType() == fsm.RollbackAfterFailure:
		return fmt.Sprintf("the cluster finishes --atomic: it returns to deployment %d; %s", d.To, history)
	case d.Outcome == fsm.Good:
		return fmt.Sprintf("deployment %d is rolled out, so --atomic rolls nothing back", d.Number)
	case !d.Deadline.IsZero():
		return describeDeadline(d) + "; " + history
	}

	if owners, err := a.client.Owners(ctx); err == nil && owners.Level < fsm.IntegrityLevel {
		return fmt.Sprintf("--atomic ends with orchctl in a cluster below level %d: if a service fails, the others "+
			"stay on the new version; repeat the command, or run 'orchctl rollback -p %s'", fsm.IntegrityLevel, project)
	}

	return fmt.Sprintf("--atomic will not roll back deployment %d, even if it fails: %s", d.Number, history)
}

func describeDeadline(d api.DeploymentInfo) string {
	return fmt.Sprintf("the cluster finishes --atomic: it rolls deployment %d back if a service fails, "+
		"or if not all are rolled out by %s", d.Number, d.Deadline.Local().Format(time.DateTime+" MST"))
}
