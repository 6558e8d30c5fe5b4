package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/await"
	"orch/cmd/orchctl/internal/cli"
	"orch/cmd/orchctl/internal/selection"
	"orch/cmd/orchctl/internal/service"
	"orch/fsm"
)

const (
	attachedVariable = "DATABASE_URL"
	// attachedUpdateWait is how long 'password' waits for the rolling update of each service.
	attachedUpdateWait = 10 * time.Minute
)

// attachOptions are the flags of 'create --attach'. Without --attach, its methods change nothing.
type attachOptions struct {
	enabled bool
	env     service.EnvFlags
	request api.EnvRequest // what check has found acceptable
}

func (o *attachOptions) addFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.enabled, "attach", false, "Set "+attachedVariable+" in services of the project")
	o.env.Add(cmd)
}

// check refuses what attach would refuse, and must be called first. currentURL is "" for a new database.
func (o *attachOptions) check(cmd *cobra.Command, session *cli.Session, c *api.Client, project, database string,
	d driver, currentURL string) error {
	switch {
	case !o.enabled && (cmd.Flags().Changed("service") || cmd.Flags().Changed("all")):
		return errors.New("--service and --all need --attach")
	case !o.enabled:
		return nil
	case project == "":
		return errors.New("--attach needs the project of the services: add --project NAME")
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), session.Timeout)
	defer cancel()
	services, err := o.chooseServices(ctx, cmd, *session, c, project)
	if err != nil {
		return err
	}
	o.request = attachRequest(database, d, currentURL, services...)
	if currentURL != "" {
		o.request.Replaces = []string{strings.TrimSpace(currentURL)}
		for _, other := range drivers {
			o.request.Replaces = append(o.request.Replaces, other.url(currentURL))
		}
	}
	dry := o.request
	dry.Dry = true
	_, err = c.ChangeEnv(ctx, dry)
	return err
}

// chooseServices returns the cluster's names of the services that the flags mean in a project.
func (o *attachOptions) chooseServices(ctx context.Context, cmd *cobra.Command, session cli.Session, c *api.Client,
	project string) (services []string, err error) {
	_ = session.ProjectFlag().Set(project) // it accepts every name
	a := selection.Invocation{Session: &session}
	if a.Project, err = selection.Choose(ctx, &session, c); err != nil {
		return nil, err
	}
	if services, err = o.env.Services(cmd, a); err != nil || !cmd.Flags().Changed("service") {
		return services, err
	}
	var names []string
	for _, name := range services {
		target, nameErr := a.Project.Service(name)
		names, err = append(names, target.Name), errors.Join(err, nameErr)
	}
	return names, err
}

// attach sets the URL in the services that check has chosen, as 'env set' does.
func (o *attachOptions) attach(cmd *cobra.Command, session *cli.Session, c *api.Client, _, database string,
	d driver, imageURL string) error {
	if !o.enabled {
		return nil
	}
	request := attachRequest(database, d, imageURL, o.request.Services...)
	request.Replaces, request.Why = o.request.Replaces, "attach database "+database
	return o.env.Run(cmd, onStderr(*session), c, request)
}

func attachRequest(database string, d driver, imageURL string, services ...string) api.EnvRequest {
	hint := "orchctl postgres restore --database " + database + " --at " + fsm.RestoreTimePlaceholder
	return api.EnvRequest{Services: services, Set: map[string]string{attachedVariable: d.url(imageURL)},
		Attachment: fsm.Attachment{Database: database, Driver: string(d), RestoreHint: hint}}
}

// onStderr keeps stdout for the URL, which scripts read.
func onStderr(session cli.Session) *cli.Session {
	session.Stdout, session.Output = session.Stderr, "table"
	return &session
}

// updateAttached gives the services of a database its new URL, and returns those that have it. The old URL no
// longer works, so it waits for no project's lock, and for no rollout until all have begun.
func updateAttached(cmd *cobra.Command, session *cli.Session, c *api.Client, database,
	imageURL string) (services []string, errs error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), session.Timeout)
	defer cancel()
	variables, err := attachedVariables(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("the attached services keep the old URL: %w; repeat the command", err)
	}
	var rollouts []*await.Rollout
	for _, v := range variables {
		if v.Attachment.Database != database {
			continue
		}
		request := attachRequest(database, driver(v.Attachment.Driver), imageURL, v.Service)
		request.Why = "new password of database " + database
		ctx, cancel := context.WithTimeout(cmd.Context(), session.Timeout)
		changes, err := c.ChangeEnv(ctx, request)
		if cancel(); err != nil && !errors.Is(err, fsm.ErrNoSuchService) { // one that is being removed needs no URL
			errs = errors.Join(errs,
				fmt.Errorf("%s may still have the old URL: %w; repeat the command", v.Service, err))
		}
		for _, change := range changes {
			if services = append(services, change.Service); !change.NextStart {
				rollouts = append(rollouts, &await.Rollout{Service: change.Service, Revision: change.Revision})
			}
		}
	}
	for _, r := range rollouts {
		err := await.Revisions(cmd.Context(), onStderr(*session), c, []*await.Rollout{r}, attachedUpdateWait)
		if err != nil {
			errs = errors.Join(errs,
				fmt.Errorf("%w\n%s keeps the new URL, because the old one no longer works", err, r.Service))
		}
	}
	return services, errs
}

// attachedServices returns the services of each database that has some.
func attachedServices(ctx context.Context, c *api.Client) (map[string][]string, error) {
	variables, err := attachedVariables(ctx, c)
	services := map[string][]string{}
	for _, v := range variables {
		services[v.Attachment.Database] = append(services[v.Attachment.Database], v.Service)
	}
	return services, err
}

func attachedVariables(ctx context.Context, c *api.Client) ([]api.EnvVariable, error) {
	variables, err := c.Env(ctx)
	if errors.Is(err, api.ErrNoRoute) { // an older node has none
		return nil, nil
	}
	return slices.DeleteFunc(variables, func(v api.EnvVariable) bool {
		return v.Name != attachedVariable || v.Attachment.Database == ""
	}), err
}
