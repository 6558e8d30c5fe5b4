package apply

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/apply/docker"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	// rehearsalTTL is how long a rehearsal outlives a command that was killed.
	rehearsalTTL = 2 * time.Minute
	// rehearsalRenewInterval is short, because a renewal also tells whether the nodes have room.
	rehearsalRenewInterval = 5 * time.Second
	keptRehearsalTTL       = time.Hour
	// defaultRehearsalWait applies without --wait.
	defaultRehearsalWait = 30 * time.Minute
)

// rehearsalTarget is the target of --rehearse and --rehearse-first. It plans for the project like a plain apply.
// The nodes turn each service of that deployment into one of the rehearsal.
type rehearsalTarget struct {
	closedCopy  // its info is set by beforeBuild
	hasServices bool
	images      []string // the result of pushedImages at its start
}

type rehearsalResult struct {
	Project   string `json:"project"`
	Succeeded bool   `json:"succeeded"`
}

// runRehearsal is run for a rehearsal.
func (a *applier) runRehearsal(input compose.Input) error {
	t := &rehearsalTarget{closedCopy: closedCopy{projectTarget: projectTarget{a}, renew: (*api.Client).PutRehearsal}}
	a.otherTarget = t
	err := a.run(input)
	if t.info.Project != "" {
		t.release(rehearsalTTL)
	}
	return err
}

// lockNames takes no lock for a rehearsal alone, so that a slow one does not hold up a fix or a rollback.
func (t *rehearsalTarget) lockNames(in compose.Input) ([]string, error) {
	if !t.rehearseFirst {
		return nil, nil
	}
	return t.projectTarget.lockNames(in)
}

func (t *rehearsalTarget) beforeBuild(specs []appspec.Spec, plans []Result) ([]Result, error) {
	return plans, t.create(specs)
}

// create creates the rehearsal, which holds the images until they are deployed.
func (t *rehearsalTarget) create(specs []appspec.Spec) error {
	projects := projectsOf(specs)
	if len(projects) != 1 || slices.ContainsFunc(specs, func(s appspec.Spec) bool { return s.Project == "" }) {
		return errors.New("a rehearsal copies one project, which all services must be in: set project, or pass -p")
	}

	ctx, cancel := t.requestContext()
	defer cancel()

	name := newCopyName("rehearsal")
	info, err := t.client.PutRehearsal(ctx, projects[0], name, appspec.Duration(rehearsalTTL))
	switch {
	case errors.Is(err, fsm.ErrLevel):
		return fmt.Errorf("a rehearsal needs a cluster at level %d, so upgrade all nodes: %w", fsm.DeploymentLevel, err)
	case errors.Is(err, fsm.ErrNoSuchProject):
		return fmt.Errorf("project %s is new, so it has no data to rehearse on: apply it once without a rehearsal",
			projects[0])
	case err != nil:
		return err
	}

	t.info = info
	t.readOnlyProjectsOf(specs, info.Project)
	t.startRenewals()
	return nil
}

// builtName differs from the project's, because this machine's engine may also be a node's.
func (t *rehearsalTarget) builtName(spec appspec.Spec) string {
	return compose.ProjectImageName(spec.Project+"-rehearsal", spec.Image)
}

// push leaves the project's names as they are. From now on, its plans and applies name the image by its key.
func (t *rehearsalTarget) push(local string, spec appspec.Spec) (docker.PushResult, error) {
	as := fsm.ProjectImageName{Project: t.info.Project, Name: spec.Image}
	result, err := docker.Push(t.ctx, t.Session, t.client, local, as)
	if t.promotion.keys == nil {
		t.promotion.keys = map[string]string{}
	}
	t.promotion.keys[spec.Image] = result.Key
	return result, err
}

// deploy asks for confirmation first, so that nobody has to wait for the prompt.
func (t *rehearsalTarget) deploy(c change) error {
	if len(c.imports) > 0 {
		return errors.New("a rehearsal cannot import local directories: apply once without a rehearsal")
	}

	if t.imagesFrom != "" { // there was no build
		if err := t.create(c.specs); err != nil {
			return err
		}
	}

	if !t.rehearseFirst {
		t.yes, t.deployments[0].checkpoint = true, api.CheckpointPlan{}
	}

	err := cmp.Or(t.confirm(c.plans), uncheckedImagesError(c.plans))
	if err == nil && !allIdle(c.plans) {
		err = t.rehearse(c)
		c.plans[0].Rehearsal = &rehearsalResult{Project: t.info.Project, Succeeded: err == nil}
	} else if err == nil {
		fmt.Fprintln(t.Stderr, "there is nothing to rehearse")
	}
	if err != nil || !t.rehearseFirst {
		return t.printOutcome(c.plans, err)
	}

	return t.deployConfirmed(c, func() {
		if !t.keep { // the project has the images now, and may need the memory
			t.release(0)
		}
	})
}

// pushedImages returns the keys that the specs' image names have now, where neither a digest nor a key is pinned.
func (t *rehearsalTarget) pushedImages(c change) (keys []string, err error) {
	ctx, cancel := t.requestContext()
	defer cancel()
	images, err := t.client.Images(ctx, cli.WithoutSizes)
	for i, spec := range c.specs {
		name := fsm.ProjectImageName{Project: spec.Project, Name: spec.Image}
		for _, image := range images {
			hasSharedName := !t.isIsolated(spec.Project) && image.Pushed && compose.SameImage(image.Name, spec.Image)
			isNamed := slices.Contains(image.ProjectNames, name) || hasSharedName
			if isNamed && !c.plans[i].Idle() && c.plans[i].Digest == "" && t.promotion.keys[spec.Image] == "" {
				keys = append(keys, spec.Name+" "+image.Key)
			}
		}
	}
	return keys, err
}

// release removes the rehearsal, or with --keep sets its time. If that fails, the rehearsal expires.
func (t *rehearsalTarget) release(wait time.Duration) {
	t.endRenewals()
	if !t.keep || !t.hasServices {
		t.remove(wait)
	} else if info, err := t.setTTL(keptRehearsalTTL); err != nil {
		fmt.Fprintln(t.Stderr, "warning: the rehearsal could not be kept:", err)
	} else {
		fmt.Fprintf(t.Stderr, "the rehearsal stays until %s, as project %s\n",
			info.Expires.Local().Format(time.TimeOnly), info.Project)
		fmt.Fprintf(t.Stderr, "  see 'orchctl logs -p %s', and remove it with 'orchctl preview rm %s -p %s'\n",
			info.Project, info.Name, info.Parent)
	}
}
