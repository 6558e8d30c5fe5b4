package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	attachedVariable = "DATABASE_URL"
	// attachedUpdateWait is how long 'password' waits for the rolling update of each service.
	attachedUpdateWait = 10 * time.Minute
)

// checkAttach refuses what --attach would refuse, and returns the request that it has checked. currentURL is "" for a
// new database.
func (o *createOptions) checkAttach(p *installation, currentURL string) (r api.EnvRequest, err error) {
	switch {
	case !o.attach && (p.cmd.Flags().Changed("service") || p.cmd.Flags().Changed("all")):
		return r, errors.New("--service and --all need --attach")
	case !o.attach:
		return r, nil
	case o.project == "":
		return r, errors.New("--attach needs the project of the services: add --project NAME")
	}

	services, err := o.chooseServices(p)
	if err != nil {
		return r, err
	}

	r = attachRequest(o.name, *o.driver, currentURL, services...)
	if currentURL != "" {
		r.Replaces = []string{currentURL}
		for _, other := range drivers {
			r.Replaces = append(r.Replaces, driver(other).url(currentURL))
		}
	}

	r.Dry = true
	_, err = requestWith(p, (*api.Client).ChangeEnv, r)
	return r, err
}

// chooseServices returns the cluster's names of the services that the flags mean in the project.
func (o *createOptions) chooseServices(p *installation) (services []string, err error) {
	ctx, cancel := context.WithTimeout(p.ctx, p.Timeout)
	defer cancel()
	a := selection.Invocation{Session: p.Session}
	if a.Project, err = selection.Choose(ctx, p.Session, p.client); err != nil {
		return nil, err
	}
	if services, err = o.env.Services(p.cmd, a); err != nil || !p.cmd.Flags().Changed("service") {
		return services, err
	}
	var names []string
	for _, name := range services {
		target, nameErr := a.Project.Service(name)
		names, err = append(names, target.Name), errors.Join(err, nameErr)
	}
	return names, err
}

func attachRequest(database string, d driver, imageURL string, services ...string) api.EnvRequest {
	hint := fsm.DatabaseRestoreCommand(appspec.Attachment{Database: database}, appspec.RestoreTimePlaceholder)
	return api.EnvRequest{Services: services, Set: map[string]string{attachedVariable: d.url(imageURL)},
		Attachment: appspec.Attachment{Database: database, Driver: string(d), RestoreHint: hint}}
}

// updateAttached gives the services of a database its new URL, and returns those that have it. The old URL no
// longer works, so it waits for no project's lock, and for no rollout until all have begun.
func (p *installation) updateAttached(database, imageURL string) (services []string, errs error) {
	variables, err := p.attachedVariables()
	if err != nil {
		return nil, fmt.Errorf("the attached services keep the old URL: %w; repeat the command", err)
	}

	var rollouts []*await.Rollout
	for _, v := range variables {
		if v.Attachment.Database != database {
			continue
		}

		if v.Unconfirmed {
			errs = errors.Join(errs, fmt.Errorf("%s does not get the new URL, because the scoped user %s attached it; "+
				"if it may use this database, run 'orchctl postgres create %s --project %s --attach --service %[1]s'",
				v.Service, v.Attachment.ScopedBy, database, v.Project))
			continue
		}

		request := attachRequest(database, driver(v.Attachment.Driver), imageURL, v.Service)
		request.Why = "new password of database " + database
		if v.Kept { // also if the service is removed meanwhile
			request.Project = v.Project
		}

		changes, err := requestWith(p, (*api.Client).ChangeEnv, request)
		if err != nil && !errors.Is(err, fsm.ErrNoSuchService) { // one that is being removed needs no URL
			errs = errors.Join(errs,
				fmt.Errorf("%s may still have the old URL: %w; repeat the command", v.Service, err))
		}

		for _, change := range changes {
			services = append(services, change.Service)
			if !change.NextStart {
				rollouts = append(rollouts, &await.Rollout{Service: change.Service, Revision: change.Revision})
			}
		}
	}

	for _, r := range rollouts {
		err := await.Revisions(p.ctx, p.progressSession(), p.client, []*await.Rollout{r}, attachedUpdateWait)
		if err != nil {
			errs = errors.Join(errs,
				fmt.Errorf("%w\n%s keeps the new URL, because the old one no longer works", err, r.Service))
		}
	}

	return services, errs
}

// attached returns the services that have the URL of each database from --attach. The names of absent ones
// have a mark, so they are only for people to read.
func (p *installation) attached() (present, absent map[string][]string, err error) {
	variables, err := p.attachedVariables()
	present, absent = map[string][]string{}, map[string][]string{}
	for _, v := range variables {
		database := v.Attachment.Database
		if v.Absent {
			absent[database] = append(absent[database], v.Service+" (absent from "+v.Project+")")
		} else {
			present[database] = append(present[database], v.Service)
		}
	}
	return present, absent, err
}

func (p *installation) attachedVariables() ([]api.EnvVariable, error) {
	variables, err := request(p, (*api.Client).AllEnv)
	return slices.DeleteFunc(variables, func(v api.EnvVariable) bool {
		return v.Name != attachedVariable || v.Attachment.Database == ""
	}), err
}
