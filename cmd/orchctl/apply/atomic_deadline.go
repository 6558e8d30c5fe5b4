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
	"orch/fsm"
	"orch/fsm/appspec"
)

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
