package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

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

// startLateServices starts the services that were created stopped, even if the command has failed
// or was interrupted since.
func (a *app) startLateServices(ctx context.Context, c *api.Client, specs []fsm.Spec, plans []applyResult) error {
	var errs []error
	for i := range specs {
		if !plans[i].Applied || !startsLate(specs, plans, i) {
			continue
		}
		startCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), a.timeout)
		if err := c.StartService(startCtx, specs[i].Name); err != nil {
			errs = append(errs, fmt.Errorf("service %s was created but not started: %w; run 'orchctl start %[1]s'", specs[i].Name, err))
		}
		cancel()
	}
	return errors.Join(errs...)
}
