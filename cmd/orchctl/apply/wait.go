package apply

import (
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm/appspec"
)

// waits reports whether the command ends with the wait step.
func (a *applier) waits() bool { return a.waitLimit != 0 && !a.dry }

// wait waits until the services are rolled out and can be reached at their published ports.
func (a *applier) wait(specs []appspec.Spec, plans []Result) error {
	a.locks.waiting.Store(true)
	deadline := time.Now().Add(a.waitLimit)
	watches, err := a.waitForRollouts(plans)
	if err == nil {
		err = a.waitForPublishedPorts(specs, deadline)
	}
	if err == nil {
		a.printLive(watches)
		a.warnOfFailedRequests(watches)
	}
	return err
}

// waitForRollouts waits for the revisions of plans, including those that an earlier command created
// for the same spec. A repeated apply therefore has the result of the first.
func (a *applier) waitForRollouts(plans []Result) (watches []*await.Rollout, err error) {
	for _, p := range plans {
		if p.Dropped || p.Stopped || p.Revision == 0 {
			continue
		}
		watches = append(watches, &await.Rollout{Service: p.Service, Revision: p.Revision, Earlier: !p.Applied,
			Revived: p.Applied && p.Removing, Atomic: a.atomic})
	}
	return watches, await.Revisions(a.ctx, a.Session, a.client, watches, a.waitLimit)
}

// waitForPublishedPorts waits until no container has a port that one of the specs publishes, because
// its node cannot serve that port until then.
func (a *applier) waitForPublishedPorts(specs []appspec.Spec, deadline time.Time) error {
	if !slices.ContainsFunc(specs, appspec.Spec.PublishesContainerPort) {
		return nil
	}
	ctx := api.WithProjects(a.ctx, nil) // the container may be another project's
	return await.PollUntil(ctx, a.Session, a.client, deadline, a.waitLimit, (*api.Client).PS, func(rows []api.Row) (string, error) {
		for _, spec := range specs {
			for _, row := range rows {
				if row.Port == spec.PublicPort || slices.ContainsFunc(spec.Ports, func(p appspec.PublishedPort) bool { return p.Public == row.Port }) {
					return fmt.Sprintf("service %s cannot be reached at port %d of %s until container %s/%d has moved off it",
						spec.Name, row.Port, row.Node, row.Service, row.Number), nil
				}
			}
		}
		return "", nil
	})
}
