package ui

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/app/deployment"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// rollbackFunc is the client's method for a rollback with data, or for one without.
type rollbackFunc func(*api.Client, context.Context, string, api.ProjectRollbackRequest) (
	api.ProjectRollbackPlan, error)

// startedRollback is what the page needs to show a rollback's progress and result.
type startedRollback struct {
	Deployment uint64 `json:"deployment"`
	Cancels    bool   `json:"cancels,omitempty"` // it ends that deployment, which is another rollback
	Gaps       string `json:"gaps,omitempty"`    // what it does not bring back
}

// readWayBack returns the way back to the requested deployment. It is empty if there is no such deployment.
func (p *preview) readWayBack(ctx context.Context, s state) (api.WayBackInfo, error) {
	if p.request.Project == "" || p.request.Deployment == 0 {
		return api.WayBackInfo{}, errorf("bad_request", "expected a project, and the number of one of its deployments")
	}

	list, err := s.node.client.Deployments(ctx, p.request.Project)
	for _, d := range list {
		if d.Number == p.request.Deployment && d.WayBack != nil {
			return *d.WayBack, nil
		}
	}
	return api.WayBackInfo{}, err
}

func (p *preview) rollbackTitle(way api.WayBackInfo) string {
	if way.Undo {
		return fmt.Sprintf("Undo the rollback: return %s to deployment %d", p.request.Project, p.request.Deployment)
	}
	return fmt.Sprintf("Roll %s back to deployment %d", p.request.Project, p.request.Deployment)
}

func (p *preview) planCodeRollback(ctx context.Context, s state) error {
	way, err := p.readWayBack(ctx, s)
	if err != nil {
		return err
	}

	p.Title = p.rollbackTitle(way)
	p.args = []string{"rollback", "-p", p.request.Project}
	plan, err := p.planProjectRollback(ctx, s, (*api.Client).RollBackProject, nil)
	for _, service := range plan.Services {
		if service.StopsFirst && !s.overview.Services[service.Service].RunOnce {
			p.warnOfPause(service.Service)
		}
	}
	p.effect("The data in volumes and your files stay as they are.")
	return err
}

func (p *preview) planDataRollback(ctx context.Context, s state) error {
	way, err := p.readWayBack(ctx, s)
	if err != nil {
		return err
	}

	var volumes []string
	extent := "its data"
	if way.Partial {
		volumes = way.Volumes // the cluster restores a part only by name
		extent = "part of its data"
	}

	project := p.request.Project
	p.Title = p.rollbackTitle(way) + " with " + extent
	p.args = []string{"rollback", "-p", project, "--with-data"}
	p.needsProjectName = true

	plan, err := p.planProjectRollback(ctx, s, (*api.Client).RollBackData, volumes)
	if err != nil {
		return err
	}
	if plan.Cancels {
		p.Title = "End the unfinished rollback of " + project
		p.Label = "End the rollback"
	}

	if c := plan.Checkpoint; c != nil && c.Status == fsm.CheckpointUploading {
		return errorf("bad_request", "checkpoint %s is still being uploaded: check again in a moment, "+
			"or see 'orchctl backup status'", c.Name)
	}

	return nil
}

func (p *preview) planProjectRollback(ctx context.Context, s state, rollBack rollbackFunc,
	volumes []string) (plan api.ProjectRollbackPlan, err error) {
	project, number := p.request.Project, p.request.Deployment
	dryRun := api.ProjectRollbackRequest{To: number, Volumes: volumes, Dry: true}
	if plan, err = rollBack(s.node.client, ctx, project, dryRun); err != nil {
		return plan, err
	}
	if err := apply.CheckProtections(ctx, s.node.client, plan.Services...); err != nil {
		return plan, err
	}
	if plan.Idle {
		return plan, errorf("stale", "nothing would change: project %s has deployment %d, or is returning to it",
			project, number)
	}

	p.describeProjectRollback(plan)
	p.args = append(p.args, "--to", strconv.FormatUint(number, 10))
	for _, name := range volumes {
		p.args = append(p.args, "--volume", name)
	}

	p.send = withProjectLock(project, p.commitRollback(rollBack, dryRun, plan))
	return plan, nil
}

func (p *preview) commitRollback(rollBack rollbackFunc, dryRun api.ProjectRollbackRequest,
	confirmed api.ProjectRollbackPlan) sendFunc {
	project := confirmed.Project
	request := dryRun
	request.Dry = false
	request.Base = confirmed.Base // the cluster refuses it if another deployment has come since

	return func(ctx context.Context, c *api.Client) error {
		if confirmed.Cancels { // once the other rollback has replaced data, the same request restores them
			now, err := rollBack(c, ctx, project, dryRun)
			if err != nil {
				return errorf("stale", "nothing was changed: %v", err)
			}
			if !now.Cancels {
				return errorf("stale", "nothing was changed: it is too late to cancel; check again to undo instead")
			}
		}

		plan, err := rollBack(c, ctx, project, request)
		p.rollback = &startedRollback{deployment.NumberToFollow(plan), plan.Cancels, deployment.Gaps(plan)}
		p.accepted = fmt.Sprintf("Project %s is rolling back to deployment %d.", project, plan.To)
		if plan.Cancels {
			p.accepted = fmt.Sprintf("The rollback of %s is ending.", project)
		}

		return err
	}
}

func (p *preview) describeProjectRollback(plan api.ProjectRollbackPlan) {
	for _, warning := range plan.Warnings {
		p.warn("%s", asSentence(warning))
	}
	for _, line := range deployment.PlanLines(plan) {
		switch {
		case line.Service != nil:
			p.describeServiceRollback(*line.Service)
		case line.Warning:
			p.warn("%s", asSentence(line.Text))
		default:
			p.effect("%s", asSentence(line.Text))
		}
	}
}

func (p *preview) describeServiceRollback(plan api.RollbackPlan) {
	p.effect("Service %s returns to revision %d.", plan.Service, plan.To)
	cli.HideCredentialsInChanges(plan.Changes)
	for _, change := range plan.Changes {
		p.Changes = append(p.Changes, serviceChange{plan.Service, change})
	}
	if plan.Warning != "" {
		p.warn("Service %s: %s.", plan.Service, plan.Warning)
	}
}

// asSentence takes a message of orch, which begins with an ASCII character.
func asSentence(message string) string {
	if message == "" {
		return ""
	}
	return strings.ToUpper(message[:1]) + strings.TrimSuffix(message[1:], ".") + "."
}
