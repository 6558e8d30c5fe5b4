package ui

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
)

// planSetVariable does not know the value. That comes with the confirmation, so that no stored preview has one.
func (p *preview) planSetVariable(ctx context.Context, s state) error {
	name := p.request.Variable
	p.Title = "Set " + name
	p.needsValue = true
	changes, err := p.planVariable(ctx, s, "set", func(request *api.EnvRequest) {
		request.Set = map[string]string{name: p.value}
	})
	for _, change := range changes {
		if len(change.InFile) > 0 {
			p.effect("In %s, this overrides the value in the file.", change.Service)
		}
	}
	return err
}

func (p *preview) planUnsetVariable(ctx context.Context, s state) error {
	name := p.request.Variable
	p.Title = "Unset " + name
	changes, err := p.planVariable(ctx, s, "unset", func(request *api.EnvRequest) { request.Unset = []string{name} })
	for _, change := range changes {
		if len(change.InFile) > 0 {
			p.effect("In %s, the value in the file applies again.", change.Service)
		}
	}
	return err
}

// planVariable plans the request that addVariable completes, and returns the result of its dry run.
func (p *preview) planVariable(ctx context.Context, s state, verb string,
	addVariable func(*api.EnvRequest)) ([]api.EnvChange, error) {
	project, name := p.request.Project, p.request.Variable
	variables, err := s.node.client.AllEnv(ctx)
	if err != nil {
		return nil, err
	}
	request, err := p.chooseServices(s, variables)
	if err != nil {
		return nil, err
	}
	request.Why = verb + " " + name

	dryRun := request
	dryRun.Dry = true
	addVariable(&dryRun)
	changes, err := s.node.client.ChangeEnv(ctx, dryRun)
	if err != nil {
		return nil, err
	}
	p.warnOfPresentValues(variables)
	for _, change := range changes {
		p.describeEnvChange(s, change)
		if change.Changed || p.needsValue { // the dry run lacks the value
			p.replaces = append(p.replaces, change.Service)
		}
	}
	p.args = []string{"env", verb, name, "--service", strings.Join(request.Services, ","), "-p", project}
	p.send = withProjectLock(project, func(ctx context.Context, c *api.Client) error {
		addVariable(&request)
		changes, err := c.ChangeEnv(ctx, request)
		p.accepted = variableResult(name, verb, changes)
		return err
	})
	return changes, nil
}

// chooseServices checks the names, because a node takes any unknown one for a service that is yet to be applied.
func (p *preview) chooseServices(s state, variables []api.EnvVariable) (api.EnvRequest, error) {
	project := p.request.Project
	request := api.EnvRequest{Services: p.request.Services}
	if project == "" || len(request.Services) == 0 {
		return request, errorf("bad_request", "expected a project, and at least one of its services")
	}
	for _, name := range request.Services {
		isAbsent := func(v api.EnvVariable) bool { return v.Absent && v.Project == project && v.Service == name }
		if slices.ContainsFunc(variables, isAbsent) {
			request.Project = project // only now, because that route needs a higher level
		} else if s.overview.Services[name].Project != project {
			return request, errorf("no_such_service", "no such service in project %.80q: %.80q", project, name)
		}
	}
	return request, nil
}

func (p *preview) warnOfPresentValues(variables []api.EnvVariable) {
	var services []string
	for _, v := range variables {
		isOfOtherProject := v.Project != p.request.Project
		if isOfOtherProject || v.Name != p.request.Variable || !slices.Contains(p.request.Services, v.Service) {
			continue
		}
		services = append(services, v.Service)
		if database := v.Attachment.Database; database != "" {
			p.warn("This detaches %s from the database %s.", v.Service, database)
		}
	}
	if len(services) > 0 {
		p.effect("Its present value in %s no longer applies.", strings.Join(services, ", "))
	}
}

func (p *preview) describeEnvChange(s state, change api.EnvChange) {
	switch {
	case change.Absent:
		p.effect("Service %s is absent, and gets the change when it is applied.", change.Service)
	case change.NextStart:
		p.effect("Service %s gets the change when it next starts.", change.Service)
	case s.overview.Services[change.Service].StopsFirst:
		p.warnOfPause(change.Service)
	default:
		p.effect("A rolling update replaces the containers of %s.", change.Service)
	}
}

func variableResult(name, verb string, changes []api.EnvChange) string {
	if !slices.ContainsFunc(changes, func(c api.EnvChange) bool { return c.Changed }) {
		return fmt.Sprintf("Nothing changed: %s was already %s.", name, verb)
	}
	if slices.ContainsFunc(changes, func(c api.EnvChange) bool { return c.Changed && !c.NextStart }) {
		return fmt.Sprintf("%s is being %s. The newest deployment shows the result.", name, verb)
	}
	return fmt.Sprintf("%s is %s for the next start.", name, verb)
}
