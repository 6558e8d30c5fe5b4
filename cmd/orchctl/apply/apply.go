package apply

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
	"orch/fsm/appspec"
)

// apply makes the changes, and then starts the services that had to be created stopped. It starts them
// after a failure too, unless another command or the leader may be changing them.
func (a *applier) apply(c change) error {
	if err := a.confirmLocks(); err != nil {
		return err
	}

	err := a.makeChanges(c)
	if a.lostLock(err) {
		return cmp.Or(err, errLockLost) // the new holder starts the late services
	}
	if a.leaderMayRollBack(err) {
		return err // a start could come after the rollback
	}

	return errors.Join(err, a.startLateServices(c.plans))
}

// makeChanges uploads the local files and data, and then carries out the plans. It stops at the first failure.
func (a *applier) makeChanges(c change) error {
	// While services move into a project, their names must still lead to the former one.
	adopts := len(a.projects.adoptedFrom) > 0
	if !adopts {
		if err := a.defineNames(c.file, c.specs); err != nil {
			return err
		}
	}

	if err := uploadBundles(a.ctx, a.client, c.file.binds.Bundles, c.specs); err != nil {
		return err
	}
	if err := a.target().fillVolumes(c); err != nil {
		return err
	}
	if err := a.applyPlans(c.specs, c.plans); err != nil {
		return err
	}

	if adopts {
		if err := a.defineNames(c.file, c.specs); err != nil {
			return err
		}
	}

	if a.atomic { // the leader may have rolled back while this process was suspended
		return a.confirmLocks()
	}
	return nil
}

// leaderMayRollBack reports whether err has ended an atomic apply in a way that leaves the rollback to the leader.
func (a *applier) leaderMayRollBack(err error) bool {
	if err == nil || !a.atomic {
		return false
	}
	return a.ctx.Err() != nil || errors.Is(err, fsm.ErrStale)
}

// applyPlans carries out the plans until one fails.
func (a *applier) applyPlans(specs []appspec.Spec, plans []Result) error {
	for _, i := range deletionsFirst(plans) {
		if !plans[i].Idle() {
			if err := a.applyPlan(specs, plans, i); err != nil {
				return err
			}
		}
		if plans[i].StoresMarks || a.onlySharesNetworks(plans[i]) {
			if err := a.storeMarks(specs, plans, i); err != nil {
				return err
			}
		}
	}
	return nil
}

// applyPlan carries out the i-th plan, and records the result in it.
func (a *applier) applyPlan(specs []appspec.Spec, plans []Result, i int) (err error) {
	if err := a.confirmLocks(); err != nil {
		return err
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	p, done := &plans[i], "service %s applied"
	if p.Stopped {
		done += ", but it is stopped; 'orchctl start %[1]s' starts it"
	}

	ctx = a.withDeployment(ctx, p.Service)
	if p.Dropped {
		done = "service %s is draining"
		if err = a.client.Delete(ctx, p.Service); errors.Is(err, fsm.ErrNoSuchService) {
			err = nil // an earlier apply had begun to delete it
		}
	} else {
		o := a.options(specs, i)
		o.Base, o.After = p.Base, p.After
		o.Digest, o.PlannedImage = p.Digest, p.plannedImage
		o.Stopped = startsLate(specs, plans, i)
		o.StartPending = o.Stopped
		o.Restart = o.Restart && p.Base != 0 // a new service has nothing to restart
		err = a.client.Apply(ctx, specs[i], o)
		if errors.Is(err, api.ErrUnknown) && errors.Is(err, fsm.ErrStale) && a.findsApplied(specs, *p, i) {
			err = nil
		}
		p.createdStopped = o.Stopped && mayHaveSucceeded(err)
	}
	if err != nil {
		p.mayBeApplied = mayHaveSucceeded(err)
		return fmt.Errorf("service %s: %w", p.Service, err)
	}

	p.Applied = true
	if a.Output != "json" && (!p.shouldRun() || !a.waits()) { // the wait reports the others
		cli.PrintLine(a.Stdout, done, p.Service)
	}

	return nil
}

// findsApplied reports whether the i-th spec has become the revision that p has planned. A restart that is sent
// again after a lost response is refused as stale if the first attempt has succeeded.
func (a *applier) findsApplied(specs []appspec.Spec, p Result, i int) bool {
	ctx, cancel := a.requestContext()
	defer cancel()

	o := a.options(specs, i)
	o.Restart, o.Digest = false, p.Digest
	now, err := a.client.Plan(ctx, specs[i], o)
	return err == nil && now.Idle() && now.Base == p.Revision
}

// storeMarks applies the i-th spec although it is unchanged. That makes no revision.
func (a *applier) storeMarks(specs []appspec.Spec, plans []Result, i int) error {
	ctx, cancel := a.requestContext()
	defer cancel()

	o := api.ApplyOptions{Base: plans[i].Base, KeepImage: true, KeepProject: true, Share: a.share}
	if err := a.client.Apply(ctx, specs[i], o); err != nil {
		return fmt.Errorf("service %s: %w", plans[i].Service, err)
	}
	return nil
}

// uploadBundles uploads the archives that the specs refer to and the cluster lacks.
func uploadBundles(ctx context.Context, c *api.Client, archives map[string][]byte, specs []appspec.Spec) error {
	done := map[string]bool{}
	for _, spec := range specs {
		for _, b := range spec.Bundles {
			if archives[b.Digest] == nil || done[b.Digest] {
				continue
			}
			found, err := c.ReplicateBundle(ctx, b.Digest)
			if err == nil && !found {
				err = c.PutBundle(ctx, b.Digest, bytes.NewReader(archives[b.Digest]))
			}
			if err != nil {
				return fmt.Errorf("service %s: upload the content of %s: %w", spec.Name, b.Target, err)
			}
			done[b.Digest] = true
		}
	}
	return nil
}

// deletionsFirst returns the indexes of plans in the order in which they are carried out. Deletions
// come first: the leader waits for a deleted service's containers before it starts another user
// of its volume, so a renamed database never has two servers.
func deletionsFirst(plans []Result) []int {
	var deletions, others []int
	for i, p := range plans {
		if p.Dropped {
			deletions = append(deletions, i)
		} else {
			others = append(others, i)
		}
	}
	return append(deletions, others...)
}

// startsLate reports whether the i-th service of a file is new and must not start before a later
// one has been applied. Its containers could otherwise get a port that the later one publishes, or
// lack that one's aliases in /etc/hosts. Such a service is created stopped.
func startsLate(specs []appspec.Spec, plans []Result, i int) bool {
	for later := i + 1; later < len(specs) && plans[i].Base == 0; later++ {
		if !plans[later].Idle() && (len(specs[later].Aliases) > 0 || specs[later].PublishesContainerPort()) {
			return true
		}
	}
	return false
}

// mayHaveSucceeded reports whether a request may have taken effect, given its error.
func mayHaveSucceeded(err error) bool {
	var refusal *api.Error
	return !errors.As(err, &refusal) || errors.Is(err, api.ErrUnknown) || errors.Is(err, context.DeadlineExceeded)
}

// startLateServices starts the services that this apply or an interrupted one has created stopped, even
// if the command has failed or was interrupted since.
func (a *applier) startLateServices(plans []Result) error {
	late := slices.DeleteFunc(slices.Clone(plans), func(p Result) bool { return !p.StartPending && !p.createdStopped })

	var errs []error
	for i, p := range late {
		err := a.startLateService(p)
		if cli.IsOutage(err) { // each of the others would wait as long
			names := strings.Join(servicesOf(late[i:]), ", ")
			return errors.Join(append(errs, fmt.Errorf("not started yet: %s: %w", names, err))...)
		}
		if err != nil && (p.Applied || !errors.Is(err, fsm.ErrNoSuchService)) {
			errs = append(errs, fmt.Errorf("service %s was not started: %w; run 'orchctl start %[1]s'", p.Service, err))
		}
	}
	return errors.Join(errs...)
}

func (a *applier) startLateService(p Result) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(a.ctx), a.Timeout)
	defer cancel()

	if p.StartPending {
		return a.client.StartPendingService(ctx, p.Service)
	}
	return a.client.StartService(ctx, p.Service)
}

func servicesOf(plans []Result) (names []string) {
	for _, p := range plans {
		names = append(names, p.Service)
	}
	return names
}

// explainPartialApply adds to the error of apply which services it has changed, and which it has not.
func (a *applier) explainPartialApply(plans []Result, err error) error {
	if err == nil || cli.IsInterrupted(a.ctx) { // see explainEarlyEnd
		return err
	}

	var applied, unknown, remaining []string
	for _, p := range plans {
		switch {
		case p.Applied:
			applied = append(applied, p.Service)
		case p.mayBeApplied:
			unknown = append(unknown, p.Service)
		case !p.Idle():
			remaining = append(remaining, p.Service)
		}
	}
	if len(applied)+len(unknown) == 0 && !cli.IsOutage(err) {
		return err
	}

	addLine := func(label string, services []string) {
		if len(services) > 0 {
			err = fmt.Errorf("%w\n%s: %s", err, label, strings.Join(services, ", "))
		}
	}
	addLine("changed", applied)
	addLine("may have been changed", unknown)
	addLine("not changed", remaining)

	if a.atomic { // see handleFailure
		return err
	}
	return fmt.Errorf("%w\nrepeat the command to finish the rest", err)
}

// printOutcome prints the plans as JSON, even after the error err, or else that the result is unknown
// without a wait. It returns the error of the command so far.
func (a *applier) printOutcome(plans []Result, err error) error {
	if err == nil {
		err = uncheckedImagesError(plans)
	}
	if a.Output == "json" {
		return errors.Join(a.Print(plans, nil), err)
	}
	if err != nil || a.waits() {
		return err
	}

	started := slices.DeleteFunc(slices.Clone(plans), func(p Result) bool { return !p.Applied || !p.shouldRun() })
	if len(started) == 1 {
		fmt.Fprintln(a.Stdout, await.UnknownResult(started[0].Service))
	} else if len(started) > 1 {
		fmt.Fprintln(a.Stdout, await.UnknownResult("SERVICE"))
	}
	return nil
}

// uncheckedImagesError returns an error for each service whose only possible change is a new image,
// if the look-up did not finish. Success would claim that the service runs what its tag points to.
// The exception is a registry that is down, for which 'pull: missing' allows the cluster's image.
func uncheckedImagesError(plans []Result) (err error) {
	for _, p := range plans {
		if p.ImageUnchecked && !p.RegistryDown && len(p.Changes) == 0 {
			err = errors.Join(err, fmt.Errorf("service %s: could not check for a new image, so it keeps the one that it has: apply again or through another node, or set 'pull: never' if the nodes cannot reach its registry",
				p.Service))
		}
	}
	return err
}
