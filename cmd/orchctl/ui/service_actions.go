package ui

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"orch/agent/api"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
)

// service is a service in the overview.
type service struct {
	api.ServiceStatus
	api.ServiceSettings `json:"-"` // repeats keys of the status
}

func (s state) service(name string) (service, error) {
	for _, status := range s.overview.Status.Services {
		if status.Name == name {
			return service{status, s.overview.Services[name]}, nil
		}
	}
	return service{}, errorf("no_such_service", "no such service: %.80q; run 'orchctl ls' to list services", name)
}

func (p *preview) planScale(_ context.Context, s state) error {
	sv, err := s.service(p.request.Service)
	if err != nil {
		return err
	}
	if p.request.Count == nil {
		return errorf("bad_request", "count is missing: expected %d to %d, or 0 for autoscaling", sv.Min, sv.Max)
	}

	count := *p.request.Count
	isFixed := sv.Min == sv.Max // only the cluster knows whether that number is a limit
	isOutOfRange := count < sv.Min || count > sv.Max
	switch {
	case count == 0 && isFixed:
		p.Title = fmt.Sprintf("Return %s to the %s of its file", sv.Name, cli.Plural(sv.Max, "container"))
		p.args = []string{"scale", sv.Name, "auto"}
		p.effect("The number of containers follows its file again.")
		p.accepted = fmt.Sprintf("Service %s is set to %s.", sv.Name, cli.Plural(sv.Max, "container"))
	case count == 0:
		p.Title, p.args = "Autoscale "+sv.Name, []string{"scale", sv.Name, "auto"}
		p.effect("The number of containers follows the load, from %d to %d.", sv.Min, sv.Max)
		p.accepted = fmt.Sprintf("Service %s is autoscaled.", sv.Name)
	case count < 0 || (isOutOfRange && !isFixed):
		return errorf("out_of_range", "invalid count %d: %s allows %d to %d; for another number, change scale.min or scale.max and apply the file",
			count, sv.Name, sv.Min, sv.Max)
	default:
		p.Title = fmt.Sprintf("Scale %s to %s", sv.Name, cli.Plural(count, "container"))
		p.args = []string{"scale", sv.Name, strconv.Itoa(count)}
		if count > sv.Desired && !sv.Stopped {
			p.effect("%s will be added.", cli.Plural(count-sv.Desired, "container"))
		} else if count < sv.Desired {
			p.effect("%s will be drained and removed.", cli.Plural(sv.Desired-count, "container"))
		}
		p.effect("The number stays at %d until you return the service to autoscaling.", count)
		p.accepted = fmt.Sprintf("Service %s is set to %s.", sv.Name, cli.Plural(count, "container"))
	}

	p.warnIfStopped(sv)
	p.send = func(ctx context.Context, c *api.Client) error { return c.Scale(ctx, sv.Name, count) }
	return nil
}

func (p *preview) warnIfStopped(sv service) {
	if sv.Stopped {
		p.warn("Service %s is stopped. This takes effect when you start it.", sv.Name)
	}
}

func (p *preview) warnOfPause(service string) {
	p.warn("Each container of %s stops before its replacement starts. Requests wait while it has no other.", service)
}

func (p *preview) planRestart(_ context.Context, s state) error {
	sv, err := s.service(p.request.Service)
	switch {
	case err != nil:
		return err
	case sv.Stopped:
		return errorf("bad_request", "service %s is stopped: start it instead", sv.Name)
	case sv.RunOnce || sv.Completed:
		p.effect("The service runs again.")
	default:
		p.effect("A rolling update replaces %s.", cli.Plural(sv.Desired, "container"))
		if sv.StopsFirst {
			p.warnOfPause(sv.Name)
		}
	}

	p.effect("The service keeps its image, even if the tag now points to another.")
	p.Title, p.args = "Restart "+sv.Name, []string{"restart", sv.Name}
	p.replaces = []string{sv.Name}

	p.send = func(ctx context.Context, c *api.Client) error {
		r, err := c.RestartService(ctx, sv.Name, "restart by hand")
		if r.Note != "" {
			p.accepted += " Note: " + r.Note + "."
		}
		return err
	}

	p.accepted = fmt.Sprintf("Service %s is restarting.", sv.Name)
	return nil
}

func (p *preview) planRollback(ctx context.Context, s state) error {
	sv, err := s.service(p.request.Service)
	if err != nil {
		return err
	}

	plan, err := s.node.client.PlanRollback(ctx, sv.Name, p.request.Revision)
	if err != nil {
		return err
	}

	if err := apply.CheckProtections(ctx, s.node.client, plan); err != nil {
		return err
	}

	cli.HideCredentialsInChanges(plan.Changes)
	target := "the previous good revision"
	p.args = []string{"rollback", sv.Name}
	if plan.To != 0 {
		target, p.args = fmt.Sprint("revision ", plan.To), append(p.args, "--to", strconv.FormatUint(plan.To, 10))
	}
	p.Title = fmt.Sprintf("Roll %s back to %s", sv.Name, target)
	p.revision = plan.Left

	for _, change := range plan.Changes {
		p.Changes = append(p.Changes, serviceChange{Change: change})
	}

	p.effect("A rolling update returns to the spec and image of %s.", target)
	p.effect("The data in volumes and your spec file stay as they are.")

	if plan.StopsFirst && !sv.RunOnce {
		p.warnOfPause(sv.Name)
	}
	if plan.Warning != "" {
		p.warn("Note that %s.", plan.Warning)
	}
	if plan.Update != nil && plan.Update.ImageWarning != "" {
		p.warn("Note that %s.", plan.Update.ImageWarning)
	}

	p.warnIfStopped(sv)
	p.send = func(ctx context.Context, c *api.Client) error {
		_, err := c.RollBack(ctx, sv.Name, plan.To, "by hand")
		return err
	}

	p.accepted = fmt.Sprintf("Service %s is rolling back to %s.", sv.Name, target)
	return nil
}

func (p *preview) planStop(_ context.Context, s state) error {
	sv, err := s.service(p.request.Service)
	if err != nil {
		return err
	}
	p.Title, p.args = "Stop "+sv.Name, []string{"stop", sv.Name}
	p.effect("All its containers and running jobs stop. Its spec and volumes are kept.")
	p.warn("Service %s is unavailable until you start it again.", sv.Name)
	p.send = func(ctx context.Context, c *api.Client) error { return c.StopService(ctx, sv.Name) }
	p.accepted = fmt.Sprintf("Service %s is stopping.", sv.Name)
	return nil
}

func (p *preview) planStart(_ context.Context, s state) error {
	sv, err := s.service(p.request.Service)
	if err != nil {
		return err
	}
	p.Title, p.args = "Start "+sv.Name, []string{"start", sv.Name}
	p.effect("Its containers start with the newest revision, and its jobs are scheduled again.")
	p.send = func(ctx context.Context, c *api.Client) error { return c.StartService(ctx, sv.Name) }
	p.accepted = fmt.Sprintf("Service %s is starting.", sv.Name)
	return nil
}

func (p *preview) planJobRun(ctx context.Context, s state) error {
	sv, err := s.service(p.request.Service)
	if err != nil {
		return err
	}

	jobs, err := s.node.client.Jobs(ctx, sv.Name)
	switch {
	case err != nil:
		return err
	case !slices.ContainsFunc(jobs, func(j api.JobInfo) bool { return j.Name == p.request.Job }):
		return errorf("bad_request", "service %s has no job %.80q; run 'orchctl job ls' to list jobs", sv.Name, p.request.Job)
	case sv.Stopped:
		return errorf("bad_request", "service %s is stopped and runs no jobs: start it first", sv.Name)
	}

	name := sv.Name + "/" + p.request.Job
	p.Title, p.args = "Run "+name+" now", []string{"job", "run", name}
	p.effect("The job runs once, in a new container with the image of %s. Its schedule does not change.", sv.Name)

	p.send = func(ctx context.Context, c *api.Client) error {
		_, err := c.RunJob(ctx, sv.Name, p.request.Job)
		return err
	}

	p.accepted = fmt.Sprintf("A run of %s was requested.", name)
	return nil
}
