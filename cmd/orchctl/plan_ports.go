package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// printEffectsOnOthers prints what a plan's ports and aliases mean for other services.
func printEffectsOnOthers(w io.Writer, p api.Plan) {
	for _, m := range p.PortMoves {
		label, effect := "note", "it moves to another port while the service keeps serving"
		if m.Pause {
			label, effect = "pause", fmt.Sprintf("it restarts on another port, and %s is down until it is healthy again", m.Service)
		}
		fmt.Fprintf(w, "  %s:\tcontainer %s/%d has port %d; %s\n", label, m.Service, m.Number, m.Port, effect)
	}
	for _, s := range p.StaleAliases {
		fmt.Fprintf(w, "  warning:\tin running containers, %s may still lead to service %s; afterwards, run 'orchctl restart' for those that use it: %s\n",
			s.Alias, s.Previous, strings.Join(s.Services, ", "))
	}
}

// pausesAnotherService reports whether a plan takes a port from a service that is down meanwhile.
func (r applyResult) pausesAnotherService() bool {
	return slices.ContainsFunc(r.PortMoves, func(m api.PlanPortMove) bool { return m.Pause })
}

// startsLate reports whether the i-th service of a file is new and must not start before a later
// one has been applied. Its containers could otherwise get a port that the later one publishes, or
// lack that one's aliases in /etc/hosts. Such a service is created stopped.
func startsLate(specs []fsm.Spec, plans []applyResult, i int) bool {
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

// startLateServices starts the services that were created stopped, even if the command has failed
// or was interrupted since.
func (a *app) startLateServices(ctx context.Context, c *api.Client, plans []applyResult) error {
	var errs []error
	for _, p := range plans {
		if !p.createdStopped {
			continue
		}
		startCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), a.Timeout)
		if err := c.StartService(startCtx, p.Service); err != nil && (p.Applied || !errors.Is(err, fsm.ErrNoSuchService)) {
			errs = append(errs, fmt.Errorf("service %s was not started: %w; run 'orchctl start %[1]s'", p.Service, err))
		}
		cancel()
	}
	return errors.Join(errs...)
}

// waitForPublishedPorts waits until no container has a port that one of the specs publishes, because
// its node cannot serve that port until then.
func (a *app) waitForPublishedPorts(ctx context.Context, c *api.Client, specs []fsm.Spec, deadline time.Time, limit time.Duration) error {
	if !slices.ContainsFunc(specs, fsm.Spec.PublishesContainerPort) {
		return nil
	}
	return pollUntil(ctx, a, c, deadline, limit, (*api.Client).PS, func(rows []api.Row) (string, error) {
		for _, spec := range specs {
			for _, row := range rows {
				if row.Port == spec.PublicPort || slices.ContainsFunc(spec.Ports, func(p fsm.PublishedPort) bool { return p.Public == row.Port }) {
					return fmt.Sprintf("service %s cannot be reached at port %d of %s until container %s/%d has moved off it",
						spec.Name, row.Port, row.Node, row.Service, row.Number), nil
				}
			}
		}
		return "", nil
	})
}
