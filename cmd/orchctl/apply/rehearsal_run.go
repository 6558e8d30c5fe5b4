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
	"orch/cmd/orchctl/cli/await"
	"orch/fsm/appspec"
)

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
	session, limit := *t.Session, cmp.Or(t.waitLimit, defaultRehearsalWait)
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
