package apply

import (
	"context"
	"io"
	"time"

	"orch/agent/api"
	"orch/agent/api/specfile"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm/appspec"
)

// Options are the choices that another command has when it applies specs.
type Options struct {
	// Wait is how long to wait for the rolling updates. With 0, they continue in the cluster.
	Wait time.Duration
	// Quiet discards stdout: the plans, their warnings and the results.
	Quiet bool
}

// Specs applies specs that a command has made, with all the steps of 'orchctl apply' but without a prompt.
// Their names are the cluster's, whatever the project of the session, and a new project is open. It leaves c open.
func Specs(ctx context.Context, session cli.Session, c *api.Client, specs []appspec.Spec, o Options) error {
	var input compose.Input
	for _, spec := range specs { // as files, they get the same defaults and checks as a user's
		content, err := specfile.Marshal(specfile.Normalize(spec))
		if err != nil {
			return err
		}
		input.Files = append(input.Files, compose.File{Name: spec.Name, Content: content})
	}

	if o.Quiet {
		session.Stdout = io.Discard
	}

	a := &applier{Session: &session, ctx: ctx, client: c, settings: settings{
		yes:               true,
		projectChosen:     true,
		waitLimit:         o.Wait,
		lockTimeout:       defaultLockTimeout,
		checkpointTimeout: defaultCheckpointTimeout,
	}}
	a.projects.staysOpen = projectsOf(specs)
	if err := a.readProjects(); err != nil {
		return err
	}

	return a.run(input)
}

// Quietly applies a complete spec without a prompt and without output on stdout. Unlike Specs, it takes no
// lock and no checkpoint, and replaces a service of that name in any project.
func Quietly(ctx context.Context, session cli.Session, c *api.Client, spec appspec.Spec) error {
	session.Stdout = io.Discard
	a := &applier{Session: &session, ctx: ctx, client: c}
	a.settings = settings{yes: true, clash: clashChoice{adopt: true}}
	specs := []appspec.Spec{spec}
	draft, err := a.build(specFile{}, specs)
	if err != nil {
		return err
	}
	return a.printOutcome(draft.plans, a.apply(change{specs: specs, plans: draft.plans}))
}
