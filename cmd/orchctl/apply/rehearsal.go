package apply

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/apply/docker"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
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
		hasOwnName := slices.ContainsFunc(images, func(i api.ImageInfo) bool {
			return slices.Contains(i.ProjectNames, name)
		})
		for _, image := range images {
			hasSharedName := !hasOwnName && image.Pushed && compose.SameImage(image.Name, spec.Image)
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

// rehearsedService is a service of a rehearsal.
type rehearsedService struct {
	api.RehearsedService
	nameInFile string
	runOnce    bool
	// isRunning is set if the deployment would find it running, and leave it and its dependencies as they are.
	isRunning bool
}

// rehearse returns nil if the deployment has succeeded on a copy of the project.
func (t *rehearsalTarget) rehearse(c change) error {
	began, out := time.Now(), t.Stdout
	if t.Output == "json" {
		out = t.Stderr
	}

	fmt.Fprintf(t.Stderr, "rehearsing on a copy of the data, in project %s\n", t.info.Project)
	var services []rehearsedService
	var err error
	if t.images, err = t.pushedImages(c); err == nil {
		services, err = t.addServices(c)
	}
	if err == nil {
		err = t.copyParentData(t.info, api.PreviewDataRequest{}, interruptRemovesProject)
	}
	if err != nil {
		return fmt.Errorf("%w\nnothing was rehearsed, and project %s was not changed", err, t.info.Parent)
	}

	t.hasServices = true
	err = t.runServices(services)
	t.printMigrationTimes(out, services)
	switch {
	case err == nil:
		fmt.Fprintf(out, "the rehearsal succeeded in %s\n",
			appspec.FormatDuration(time.Since(began).Round(time.Second)))
		return nil
	case t.ctx.Err() != nil:
		return fmt.Errorf("the rehearsal was interrupted, and project %s was not changed", t.info.Parent)
	case t.renewalCtx.Err() != nil:
		return fmt.Errorf("%w\nthe rehearsal could not run, and project %s was not changed",
			context.Cause(t.renewalCtx), t.info.Parent)
	}

	advice := "a rehearsal has no network, so a service that needs an outside database or API fails there"
	if !t.keep {
		advice += "\nto look at its logs and data, run it with --keep"
	}

	return fmt.Errorf("%w\nthe rehearsal has failed, and project %s was not changed\n%s", err, t.info.Parent, advice)
}

// fillVolumes has nothing to fill. As the last step before the project changes, it refuses an image that
// 'orchctl push', which takes no lock, has named since the rehearsal began.
func (t *rehearsalTarget) fillVolumes(c change) error {
	images, err := t.pushedImages(c)
	if err == nil && !slices.Equal(images, t.images) {
		err = errors.New("an image of the file was pushed again during the rehearsal: repeat the command")
	}
	if err != nil {
		return fmt.Errorf("%w\nproject %s was not changed", err, t.info.Parent)
	}
	return nil
}

// addServices adds what the project would run after the deployment, also services that are not in the file.
func (t *rehearsalTarget) addServices(c change) (services []rehearsedService, err error) {
	if err := uploadBundles(t.renewalCtx, t.client, c.file.binds.Bundles, c.specs); err != nil {
		return nil, err
	}

	specs, err := t.specsAfter(c)
	if err != nil {
		return nil, err
	}

	changes := map[string]bool{}
	for _, spec := range specs {
		o, changed := api.ApplyOptions{KeepImage: true}, false
		if i := slices.IndexFunc(c.specs, func(s appspec.Spec) bool { return s.Name == spec.Name }); i >= 0 {
			o, changed = t.options(c.specs, i), !c.plans[i].Idle()
			o.Digest = c.plans[i].Digest
		}

		ctx, cancel := t.requestContext()
		added, err := t.client.RehearseService(ctx, t.info.Project, spec, o)
		cancel()
		if err != nil {
			return nil, fmt.Errorf("service %s: %w", spec.NameInFile(), err)
		}
		if added.Service == "" {
			continue
		}

		changed = changed || slices.ContainsFunc(added.DependsOn, func(name string) bool { return changes[name] })
		changes[added.Service] = changed
		services = append(services, rehearsedService{added, spec.NameInFile(), spec.RunOnce, !changed})
	}

	return services, nil
}

// specsAfter returns the specs of the file and of the project's other running services, dependencies first.
func (t *rehearsalTarget) specsAfter(c change) ([]appspec.Spec, error) {
	ctx, cancel := t.requestContext()
	defer cancel()

	cluster, err := t.client.Overview(ctx)
	if err != nil {
		return nil, err
	}

	specs := slices.Clone(c.specs)
	for _, name := range slices.Sorted(maps.Keys(cluster.Services)) {
		planned := slices.ContainsFunc(c.plans, func(p Result) bool { return p.Service == name })
		if s := cluster.Services[name]; s.Project == t.info.Parent && !s.Stopped && !s.Removing && !planned {
			spec, err := t.client.Spec(ctx, name, 0)
			if err != nil {
				return nil, fmt.Errorf("service %s: %w", name, err)
			}
			specs = append(specs, spec)
		}
	}

	return orderByDependencies(specs)
}

// runServices starts first what the deployment would find running. A migration may rely on its database without
// depends_on, and that has yet to recover from the copy.
func (t *closedCopy) runServices(services []rehearsedService) error {
	limit := cmp.Or(t.waitLimit, await.RolloutWait) // even with --wait 0

	session := *t.Session
	session.Stdout = io.Discard // scripts look there for the end of the real rollouts

	awaitStatus := func(check func(rehearsedService, api.ServiceStatus) (string, error)) error {
		fetch := (*api.Client).Status
		return await.Poll(t.renewalCtx, &session, t.client, limit, fetch, func(all api.Status) (string, error) {
			for _, s := range services {
				i := slices.IndexFunc(all.Services, func(v api.ServiceStatus) bool { return v.Name == s.Service })
				if i < 0 {
					return "", fmt.Errorf("project %s has expired or was removed", t.info.Project)
				}
				if pending, err := check(s, all.Services[i]); pending != "" || err != nil {
					return pending, err
				}
			}

			return "", nil
		})
	}

	var running, changed []rehearsedService
	for _, s := range services {
		if s.isRunning {
			running = append(running, s)
		} else {
			changed = append(changed, s)
		}
	}
	if err := t.start(running); err != nil {
		return err
	}

	err := awaitStatus(func(s rehearsedService, v api.ServiceStatus) (string, error) {
		inTrouble := v.State == api.StateCrashing || v.State == api.StateFailed || v.Blocked != ""
		if !s.isRunning || v.Healthy > 0 || v.Completed || inTrouble { // it may need one of the others
			return "", nil
		}
		return s.nameInFile + " is starting", nil
	})
	if err == nil {
		err = t.start(changed)
	}
	if err != nil {
		return err
	}

	var rollouts []*await.Rollout
	for _, s := range services {
		rollouts = append(rollouts, &await.Rollout{Service: s.Service, Revision: 1, Temporary: !t.keep})
	}
	if err := await.Revisions(t.renewalCtx, &session, t.client, rollouts, limit); err != nil {
		return err
	}

	return awaitStatus(func(s rehearsedService, v api.ServiceStatus) (string, error) {
		// A migration may have broken one whose rollout had finished.
		isDown := v.Healthy == 0 && !v.Completed
		if isDown || v.State == api.StateCrashing {
			return "", fmt.Errorf("service %s is %s: %s", s.nameInFile, v.State,
				cmp.Or(v.Cause, "no healthy container"))
		}
		return "", nil
	})
}

func (t *closedCopy) start(services []rehearsedService) error {
	for _, s := range services {
		ctx, cancel := context.WithTimeout(t.renewalCtx, t.Timeout)
		err := t.client.StartService(ctx, s.Service)
		cancel()
		if err != nil {
			return fmt.Errorf("start service %s: %w", s.nameInFile, err)
		}
	}
	return nil
}

// printMigrationTimes prints how long the last run of each before command and one-time service has taken.
func (t *rehearsalTarget) printMigrationTimes(w io.Writer, services []rehearsedService) {
	ctx, cancel := t.requestContext()
	defer cancel()

	var lines bytes.Buffer
	if err := t.client.Events(ctx, false, 0, &lines); err != nil {
		return // the result of the rehearsal stands
	}

	times := map[[2]string]time.Time{} // by service and kind
	for line := range bytes.Lines(lines.Bytes()) {
		var e api.Event
		if json.Unmarshal(line, &e) == nil {
			times[[2]string{e.Service, e.Kind}] = e.At
		}
	}

	for _, s := range services {
		show := func(what, beginKind string, endKinds ...string) {
			began := times[[2]string{s.Service, beginKind}]
			for _, kind := range endKinds {
				if took := times[[2]string{s.Service, kind}].Sub(began); !began.IsZero() && took >= 0 {
					fmt.Fprintf(w, "%s %s took %s\n", what, s.nameInFile, took.Round(100*time.Millisecond))
					return
				}
			}
		}
		show("the before command of", "task-begun", "task-ended")

		if s.runOnce {
			show("the one-time service", "placed", "completed", "died")
		} else {
			show("the one-time service", "placed", "completed") // one that dies may be a server
		}
	}
}
